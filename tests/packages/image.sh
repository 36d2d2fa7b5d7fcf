#!/usr/bin/env bash
# The image under podman: one container, then the three of the compose file.
#
#   tests/packages/image.sh BINARY IMAGE_ARCHIVE
. tests/packages/common.sh
image=$(realpath "${2:?the archive of an image}")
confine
export CONTAINERS_CONF=$WORK/containers.conf CONTAINERS_STORAGE_CONF=$WORK/storage.conf
printf '[storage]\ndriver = "overlay"\ngraphroot = "%s/store"\nrunroot = "/run/store"\n' "$WORK" >"$CONTAINERS_STORAGE_CONF"
cat >"$CONTAINERS_CONF" <<END
containers.default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=1000:1000"]
engine = {cgroup_manager = "cgroupfs", events_logger = "file", runtime = "runc"}
network = {network_backend = "netavark", network_config_dir = "$WORK/networks"}
END
mount -t tmpfs tmpfs /dev/shm
podman load --quiet --input "$image" >/dev/null
name=localhost/talus:$("$binary" version | cut -d ' ' -f 2)
export REDISCLI_AUTH=password

says 1777 stat -c %a "$(podman image mount "$name")/tmp"

run() { podman run --detach --name one --publish 7000:6379 --volume data:/data --read-only "$@" "$name" >/dev/null; }
run --env TALUS_SERVER__PASSWORD=$REDISCLI_AUTH
soon podman healthcheck run one
says OK redis-cli -p 7000 SET greeting hello
says 65532 podman top one huser
podman stop one >/dev/null
[[ $(podman inspect --format '{{.State.ExitCode}}' one) == 0 ]]
podman rm one >/dev/null
run
soon says 'protected mode' redis-cli -p 7000 GET greeting
podman exec one talus cluster drain 1 --force &>/dev/null || true
says unhealthy podman healthcheck run one
podman rm --force one >/dev/null

podman system service --time 0 unix:///run/podman.sock &
TALUS_SECRET=$(openssl rand -hex 32)
export DOCKER_HOST=unix:///run/podman.sock TALUS_PASSWORD=$REDISCLI_AUTH TALUS_SECRET
compose() { docker-compose --file conf/image/compose.yaml --progress quiet "$@"; }
await_three() { soon says '"voters": 3' podman exec talus-talus-2-1 talus cluster status -o json; }
soon compose ps
compose up --detach
await_three
says OK redis-cli -p 7002 SET greeting hello
compose down
podman volume rm talus_data-1 >/dev/null
compose up --detach
soon says hello redis-cli -p 7001 GET greeting
await_three
