# A three-node cluster on local ports 7001 to 7003, with HTTP on 22001 to 22003:
#
#   export TALUS_PASSWORD=… TALUS_SECRET=$(openssl rand -hex 32)
#   docker compose --file conf/image/compose.yaml up --wait
name: talus

x-node: &node
  image: ${TALUS_IMAGE:-localhost/talus:0.1.0}
  environment:
    TALUS_NODE__UNATTENDED: "true"
    TALUS_NODE__JOIN: talus-1:6379 talus-2:6379 talus-3:6379
    TALUS_SERVER__PASSWORD: ${TALUS_PASSWORD:?set it to the password for Redis clients}
    TALUS_RAFT__SECRET_FILE: /run/secrets/cluster
  secrets: [cluster]
  mem_limit: 1g
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  restart: unless-stopped
  stop_grace_period: 1m

services:
  talus-1:
    <<: *node
    command: serve --advertise talus-1
    ports: ["127.0.0.1:7001:6379", "127.0.0.1:22001:21379"]
    volumes: ["data-1:/data"]
  talus-2:
    <<: *node
    command: serve --advertise talus-2
    ports: ["127.0.0.1:7002:6379", "127.0.0.1:22002:21379"]
    volumes: ["data-2:/data"]
  talus-3:
    <<: *node
    command: serve --advertise talus-3
    ports: ["127.0.0.1:7003:6379", "127.0.0.1:22003:21379"]
    volumes: ["data-3:/data"]

volumes:
  data-1:
  data-2:
  data-3:

secrets:
  cluster:
    environment: TALUS_SECRET
