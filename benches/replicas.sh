# Rows of compare.sh for what replicas are good for: read levels, how far they are behind, and how soon a new one is there.
#
# shellcheck shell=bash disable=SC2154,SC2034 # variables are compare.sh's
# shellcheck disable=SC2317 # rows are called by name

all+=(read-levels replica-lag full-sync beside-sync beside-sync-to-memory beside-throttled-sync beside-backup)

# LEVEL WHERE ADDRESSES TARGET
read_level() {
  local args=(ops --mode redis-get --addresses "$3") level=$1
  ours() { load "${args[@]}" --on-connect "CLIENT CONSISTENCY $level"; }
  theirs() { load "${args[@]}"; }
  compare "GET $1, 3 nodes, 50 clients $2, talus linearizable" "$4"
}

row_read-levels() {
  local level
  keys=$etcd_keys
  three_talus
  fill redis-set "$talus"
  read_level lease 'at the leader' "$(leader)" 2
  for level in lease session 'bounded 100' stale; do
    read_level "$level" 'over all' "$(three "$port")" –
  done
}

# Microseconds until the second node has applied what the first one has, again and again
lags() {
  local token begin _
  exec 3<>"/dev/tcp/127.0.0.1/$port" 4<>"/dev/tcp/127.0.0.1/$((port + 10))"
  for _ in $(seq 500); do
    printf 'CLIENT TOKEN\r\n' >&3
    read -r _ <&3 && read -r token <&3
    begin=${EPOCHREALTIME/./}
    printf 'CLIENT WAITTOKEN %s\n' "$token" >&4
    read -r _ <&4
    echo $((${EPOCHREALTIME/./} - begin))
    sleep 0.005
  done
}

row_replica-lag() {
  three_talus
  seconds=60 load ops --mode redis-set --addresses "$talus" >/dev/null 2>&1 &
  pids[load]=$!
  sleep 1
  print_row 'a follower behind its leader, beside SET of 50 clients: p50, p99, µs' \
    "$(lags | sort -g | awk '{ v[NR] = $1 } END { print v[int(NR / 2)] ", " v[int(NR * 0.99)] }')" – – –
}

# OPTION...: a node with a gigabyte in its files, and an empty one
full_and_empty() {
  one_talus "$@"
  fill redis-set "$talus" --value-bytes 1024
  redis-cli -p "$port" set big 1 >/dev/null
  redis-cli -p "$port" bgrewriteaof >/dev/null
  sleep 20
  mapfile -t files < <(find "$dir/talus0" -path '*/store-*' -name '*.sst')
  megabytes=$(du -cm "${files[@]}" | awk 'END { print $1 }')
  [ -z "${to_memory-}" ] || disk=$(mktemp -d -p /dev/shm)
  talus_node 1 "$@"
  await talus1 redis-cli -p $((port + 10)) ping
}

# The peer copies the same files on the same disk, and syncs them. A disk that has rested takes the first copy much faster.
row_full-sync() {
  local begin round
  full_and_empty
  for round in $(seq "$rounds"); do
    mkdir "$dir/copy$round"
    begin=$EPOCHREALTIME
    cp "${files[@]}" "$dir/copy$round" && sync "$dir/copy$round"/*
    awk "BEGIN { print $megabytes / $(since "$begin") }" >>"$dir/sync.theirs"
  done
  awk "BEGIN { print $megabytes / $(follow) }" >"$dir/sync.ours"
  print_pair "full sync of $megabytes MiB, MiB/s, cp and sync" 0.6 sync
}

# The slowest hundredth of the SETs of ten clients at the leader, in one second
leader_p99() { seconds=1 keys=1000 load p99_us --mode redis-set --clients 10 --addresses "$talus"; }

# WHAT TARGET COMMAND...: that while a command runs, against the same afterwards. The command prints its seconds.
p99_during() {
  local busy _
  "${@:3}" >"$dir/took" &
  busy=$!
  while kill -0 "$busy" 2>/dev/null; do leader_p99; done >"$dir/p99.ours"
  wait "$busy"
  for _ in $(seq 5); do leader_p99; done >"$dir/p99.theirs"
  print_pair "p99 of SET, µs, during $1 ($megabytes MiB in $(<"$dir/took") s), afterwards" "$2" p99
}

verify() {
  local begin=$EPOCHREALTIME
  cluster verify >/dev/null
  since "$begin"
}

row_beside-sync() {
  full_and_empty
  p99_during 'a full sync' '<= 2' follow
  p99_during 'a verification' – verify
}

# In a cluster the receiver does not write to the leader's disk. This machine has no second one.
row_beside-sync-to-memory() {
  to_memory=1 full_and_empty
  p99_during 'a full sync to files in memory' '<= 2' follow
}

row_beside-throttled-sync() {
  full_and_empty --set raft.snapshot_bytes_per_s=50mb
  p99_during 'a full sync at 50 MiB/s' '<= 2' follow
}

back_up() {
  local begin=$EPOCHREALTIME
  "$bin/talus" backup create --url "http://127.0.0.1:$((port + 1))" >/dev/null
  since "$begin"
}

row_beside-backup() {
  full_and_empty --backup-location "$dir/backups"
  follow >/dev/null
  p99_during 'a backup by a replica and its verification' – back_up
}
