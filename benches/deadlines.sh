#!/usr/bin/env bash
# Measures how long a client waits while nodes stop or hang, and how far the log archive lags.
#
#   benches/deadlines.sh BINARY_DIR [ROW...]
#
# Each row starts three nodes with default timeouts and takes one measurement, which includes
# starting redis-cli. PORT is the first of 30 ports to use.
#
# shellcheck disable=SC2317 # rows are called by name
set -euo pipefail

bin=${1:?directory of talus}
shift
port=${PORT:-7500}
# shellcheck source=benches/servers.sh
source "$(dirname "$0")/servers.sh"

now() { date +%s%3N; }
# N WORD...
ask() { redis-cli -p $((port + 10 * $1)) "${@:2}"; }

# TARGET_MS PATTERN COMMAND...: times a command whose output must match
timed() {
  local begun reply
  begun=$(now)
  reply=$("${@:3}")
  [[ $reply =~ $2 ]] || { echo "$row: unexpected reply: $reply" >&2 && return 1; }
  echo "| $row | $(($(now) - begun)) | $1 |"
}

start_cluster() {
  three_talus
  await talus0 cluster health
  [ "$(leader)" = "127.0.0.1:$port" ] || cluster_at 0 transfer "127.0.0.1:$port" >/dev/null
}

# A closed port shortens the election to the lease; a silent leader would take at least 1,200 ms.
row_leader-killed() {
  start_cluster
  disown "${pids[talus0]}"
  kill -KILL "${pids[talus0]}"
  timed 1200 OK ask 1 SET k v
}

# From SIGTERM until the leader has exited and a write succeeds: an upper bound of the write pause.
write_after_exit() { tail --pid "${pids[talus0]}" -s 0.01 -f /dev/null && ask 1 SET k v; }
row_leader-stopped() {
  start_cluster
  kill -TERM "${pids[talus0]}"
  timed 2000 OK write_after_exit
}

# The targets allow 600 ms beyond raft.write_timeout_ms, raft.read_timeout_ms and WAIT's timeout.
row_write-without-quorum() {
  start_cluster
  kill -STOP "${pids[talus1]}" "${pids[talus2]}"
  timed 5600 'CLUSTERDOWN|UNCERTAIN' ask 0 SET k v
}

row_read-without-quorum() {
  start_cluster
  kill -STOP "${pids[talus0]}" "${pids[talus2]}"
  timed 3600 CLUSTERDOWN ask 1 GET k
}

row_wait-with-silent-leader() {
  start_cluster
  { sleep 1.8 && kill -STOP "${pids[talus0]}"; } &
  timed 2600 '^[12]$' ask 1 WAIT 3 2000
}

# INDEX
is_archived() {
  [ "$(curl -fs "127.0.0.1:$((port + 11))/v1/backup" | grep -oP '"archived_index": *\K\d+')" -ge "$1" ]
}

# From an acknowledged write until it is archived, with the leader killed in between.
row_archive-after-failover() {
  local index
  export TALUS_BACKUP__LOCATION=$dir/backups
  start_cluster
  "$bin/talus" backup create --url "http://127.0.0.1:$((port + 1))" >"$dir/backup.log" 2>&1
  index=$(printf '%s\n' 'CLIENT LASTINDEX ON' 'SET k v' 'CLIENT LASTINDEX' | ask 0 | tail -n 1)
  disown "${pids[talus0]}"
  kill -KILL "${pids[talus0]}"
  timed 10000 '^$' await talus1 is_archived "$index"
}

printf '%s\n' '| Row | ms | Target |' '|---|--:|--:|'
rows=("$@")
(($#)) || mapfile -t rows < <(compgen -A function row_ | cut -c5-)
for row in "${rows[@]}"; do
  (
    dir=$(mktemp -d)
    trap clean_up EXIT
    "row_$row"
  )
done
