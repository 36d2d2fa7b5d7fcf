# Rows of compare.sh: an RDB becomes the data of a new cluster, beside the same through the log.
# IMPORT_KEYS=35000000 makes it about 5 GB, which the Redis that writes it must hold.
#
# shellcheck shell=bash disable=SC2154,SC2317 # compare.sh has the variables, and calls rows by name

all+=(import import-3)

# OPTION...: keys per second of one import
imported() {
  local begun=$EPOCHREALTIME
  "$bin/talus" import rdb "$dir/redis0/dump.rdb" "$@" >/dev/null
  awk "BEGIN { print $keys / ($EPOCHREALTIME - $begun) }"
}

# WHAT STARTER
import_beside() {
  keys=$(scaled "${IMPORT_KEYS:-5000000}")
  redis_node 0
  fill redis-set "$peer"
  redis-cli -p "$peer_port" shutdown save
  "$2"
  ours() {
    imported --data-dir "$dir/founded"
    rm -r "$dir/founded"
  }
  theirs() {
    imported --url "http://127.0.0.1:$((port + 1))"
    redis-cli -e -p "$port" flushall >/dev/null
  }
  compare "import of $keys keys into a data directory, through the log of $1" 3
}

row_import() { import_beside 'one node' one_talus; }

row_import-3() { import_beside 'three nodes' three_talus; }
