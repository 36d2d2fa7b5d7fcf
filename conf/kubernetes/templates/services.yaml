# The client Service. Any ready node can serve any request.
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
# The headless Service gives each pod a DNS name, which nodes need before they can become ready.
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
