{{- $name := .Release.Name }}
{{- $secret := .Values.secret | default $name }}
{{- $podLabels := dict }}
{{- range $label, $value := .Values.podLabels }}{{ $_ := set $podLabels $label (toString $value) }}{{ end }}
{{- if gt (int .Values.replicas) 7 }}{{ fail "a cluster has at most 7 voters" }}{{ end -}}
# Kept outside the pod template so that scaling does not restart existing pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{ include "talus.labels" . }}
data:
  TALUS_NODE__JOIN: "{{ range until (int .Values.replicas) }}{{ $name }}-{{ . }}.{{ include "talus.domain" $ }}:6379 {{ end }}"
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ include "talus.labels" . }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # Readiness needs a quorum, so pods must start in parallel. Updates still roll one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{ include "talus.labels" . }}
  template:
    metadata:
      labels: {{ merge (include "talus.labels" . | fromYaml) $podLabels | toJson }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      {{- if .Values.spreadOver }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: {{ .Values.spreadOver }}
              labelSelector:
                matchLabels: {{ include "talus.labels" . }}
      {{- end }}
      {{- with (.Values.zones).label }}
      topologySpreadConstraints:
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: {{ $.Values.zones.whenUnsatisfiable | default "ScheduleAnyway" }}
          labelSelector:
            matchLabels: {{ include "talus.labels" $ }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: talus
          image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
          args:
            - serve
            - --unattended
            - --advertise=$(POD_NAME).{{ include "talus.domain" . }}
            - --cluster-name={{ $name }}
            - --secret-file=/etc/talus/cluster-secret
            {{- range $setting, $value := .Values.settings }}
            - {{ printf "--set=%s=%v" $setting $value | quote }}
            {{- end }}
          envFrom:
            - configMapRef: {name: {{ $name }}}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- with (.Values.zones).label }}
            - {name: TALUS_NODE__ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}}}
            {{- end }}
            - {name: TALUS_SERVER__PASSWORD, valueFrom: {secretKeyRef: {name: {{ $secret }}, key: password}}}
            # Sidecars and port forwarding make remote requests appear local.
            - {name: TALUS_ADMIN__TRUST_LOCAL, value: "false"}
            {{- if include "talus.providesToken" . }}
            - name: TALUS_ADMIN__TOKEN
              valueFrom:
                secretKeyRef: {name: {{ .Values.adminTokenSecret | default (printf "%s-admin" $name) }}, key: token}
            {{- end }}
            # CLI commands in the container use the token for this pod's HTTP port, and otherwise the password.
            - {name: TALUS_PASSWORD_FILE, value: /etc/talus/password}
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: nodes, containerPort: 16379}
            - {name: http, containerPort: 21379}
          # HTTP starts after the node has joined and replayed its log. Allow up to an hour.
          startupProbe:
            httpGet: {path: /health/live, port: http}
            periodSeconds: 2
            failureThreshold: 1800
          # A restart cannot fix a lost quorum, so only the readiness probe checks the quorum.
          livenessProbe:
            httpGet: {path: /health/live, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health/ready, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              exec: {command: [talus, pre-stop]}
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/talus, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: secret, secret: {secretName: {{ $secret }}, defaultMode: 0440}}
        - {{ set (.Values.tmpVolume | default (dict "emptyDir" dict) | deepCopy) "name" "tmp" | toJson }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  # Volumes are retained when pods or the release are deleted.
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{ include "talus.labels" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "talus.labels" . }}
