# The image built by `make image` and pushed to your registry. The tag defaults to the chart's appVersion.
image:
  repository: localhost/talus
  tag: ""
  pullSecrets: []

# Three nodes tolerate one failure, and five tolerate two. Pods join and leave the cluster automatically; 0
# pauses the cluster.
replicas: 3

# Name of a Secret with the keys `password` (for clients) and `cluster-secret` (for nodes). Defaults to the
# release name.
secret: ""
# Name of a Secret with the key `token`, for the HTTP API. By default, the chart generates RELEASE-admin. Set this
# if you deploy the output of `helm template`, which generates a new token every time.
adminTokenSecret: ""

# Any setting listed by `talus config init`, such as `log.level: debug`. Quote numbers of more than six digits.
settings: {}
# Additional environment variables, such as credentials for the backup location.
env: []

storage:
  size: 10Gi
  # Leave empty to use the default StorageClass.
  class: ""

# Each node sizes its caches and buffers from the memory limit.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 1Gi}

# Topology key for pod anti-affinity. Leave empty to allow pods on the same machine, for example on a laptop.
spreadOver: kubernetes.io/hostname
zones:
  # The label that spreads the pods and sets `node.zone`. Kubernetes 1.35 and later copy this one from the machine to
  # the pod; a pod without it has no zone. Leave empty to ignore zones.
  label: topology.kubernetes.io/zone
  # DoNotSchedule enforces an even spread, but excludes machines without the label.
  whenUnsatisfiable: ScheduleAnyway
nodeSelector: {}
tolerations: []
podAnnotations: {}

# For workload identity, such as the annotation eks.amazonaws.com/role-arn or the label azure.workload.identity/use.
serviceAccount:
  annotations: {}
podLabels: {}

# Additional volumes and their mounts, such as a shared backup directory or TLS certificates.
extraVolumes: []
extraVolumeMounts: []

# The volume source for /tmp, where `talus backup verify` and `talus import aof` build a temporary copy of the
# data. Defaults to an emptyDir.
tmpVolume: {}
