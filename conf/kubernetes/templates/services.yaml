# For clients: any node that is ready serves any of them.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{ include "talus.labels" . }}
spec:
  selector: {{ include "talus.labels" . }}
  ports:
    - {name: redis, port: 6379}
    - {name: http, port: 21379}
---
# Gives each pod its name. Nodes must find each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{ include "talus.labels" . }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "talus.labels" . }}
  ports:
    - {name: nodes, port: 16379}
