# What `make image` has built, wherever you have pushed it. The tag is the chart's version unless one is given.
image:
  repository: localhost/talus
  tag: ""
  pullSecrets: []

# Three outlast the loss of one, five that of two. Pods join and leave by themselves; 0 pauses the cluster.
replicas: 3

# A Secret with the keys `password`, for clients, and `cluster-secret`, for nodes. Empty: the name of the release.
secret: ""

# Any of `talus config init`, as in `log.level: debug`; numbers of more than six digits in quotes.
settings: {}
# Further variables of the container, such as the credentials for backups.
env: []

storage:
  size: 10Gi
  # Empty: the default class.
  class: ""

# A node divides the limit of its memory.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 1Gi}

# No two pods share a value of this label of machines. Empty: they may, as on a laptop.
spreadOver: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
podAnnotations: {}
