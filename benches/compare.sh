#!/usr/bin/env bash
# Compares Talus with redis-server and etcd on this machine and prints a markdown table.
#
#   benches/compare.sh BINARY_DIR [ROUNDS] [ROW...]
#
# BINARY_DIR has `talus` and `examples/load`. A row starts servers of its own, fresh; what two of
# them do is measured in turns, ROUNDS times (5), and the medians are printed. Without ROW: all.
# Values have 128 bytes. SCALE makes a run shorter (SCALE=0.05), MINUTES is how long the rows
# that measure memory write, PORT the first of 130 ports to use, REDIS_SERVER the peer's binary.
# The headline workloads are in scale/headline.py.
#
# shellcheck disable=SC2317 # rows are called by name
set -euo pipefail

bin=${1:?directory of talus and examples/load}
rounds=${2:-5}
shift $(($# < 2 ? $# : 2))
minutes=${MINUTES:-10}
port=${PORT:-7500}
peer_port=$((port + 100))
talus=127.0.0.1:$port
peer=127.0.0.1:$peer_port

scaled() { awk -v n="$1" -v by="${SCALE:-1}" 'BEGIN { printf "%d", n * by < 1 ? 1 : n * by }'; }
seconds=$(scaled 10)
keys=$(scaled 1000000)
# etcd takes minutes for a million; both sides have as many.
etcd_keys=$(scaled 100000)
restart_keys=$(scaled 5000000)
elements=$(scaled 10000000)

# shellcheck source=benches/servers.sh
source "$(dirname "$0")/servers.sh"

# ---- load ----

# COLUMN OPTION...: one figure of the generator, which fails if a reply was an error
load() {
  "$bin/examples/load" --seconds "$seconds" --keys "$keys" "${@:2}" |
    awk -F, -v column="$1" '
      NR == 1 { for (i = 1; i <= NF; i++) if ($i == column) at = i }
      END { print $at }'
}

# MODE ADDRESSES OPTION...: writes every key once
fill() { load ops --mode "$1" --addresses "$2" --fill --clients 8 --pipeline 64 "${@:3}" >/dev/null; }

# PORT COMMAND CLIENTS PIPELINE REQUESTS OPTION...: requests per second
benchmark() {
  redis-benchmark -p "$1" -t "$2" -c "$3" -P "$4" -n "$5" -d 128 -r "$keys" --csv "${@:6}" |
    tail -n 1 | cut -d'"' -f4
}

# PORT CLIENTS PIPELINE REQUESTS WORD...: requests per second of any command
ask() {
  redis-benchmark -p "$1" -c "$2" -P "$3" -n "$4" -r "$keys" --csv "${@:5}" | tail -n 1 | cut -d'"' -f4
}

default_writes=(set incr lpush rpush lpop rpop sadd hset spop zadd zpopmin mset)

# PORT PIPELINE REQUESTS COMMAND: requests per second, with the values that redis-benchmark has by default
default_write() {
  redis-benchmark -p "$1" -c 50 -P "$2" -n "$3" -t "$4" -r "$keys" --csv | tail -n 1 | cut -d'"' -f4
}

# ---- figures ----

median() { sort -g | awk '{ v[NR] = $1 } END { print v[int((NR + 1) / 2)] }'; }
mean() { awk '{ sum += $1 } END { printf "%d\n", sum / NR }'; }

# WHAT TALUS PEER RATIO TARGET
print_row() { printf '| %s | %s | %s | %s | %s |\n' "$@"; }

# WHAT OURS THEIRS TARGET
print_ratio() { print_row "$1" "${2%.*}" "${3%.*}" "$(awk "BEGIN { printf \"%.2f\", $2 / $3 }")" "$4"; }

# WHAT TARGET [STATISTIC]: of what the row's `ours` and `theirs` print, in turns
compare() {
  local _
  rm -f "$dir"/rounds.*
  for _ in $(seq "$rounds"); do
    ours >>"$dir/rounds.ours"
    theirs >>"$dir/rounds.theirs"
  done
  print_pair "$1" "$2" rounds "${@:3}"
}

# WHAT TARGET NAME [STATISTIC]: of the figures in NAME.ours and NAME.theirs, by default their medians
print_pair() {
  local a b
  a=$("${4:-median}" <"$dir/$3.ours")
  b=$("${4:-median}" <"$dir/$3.theirs")
  print_ratio "$1" "$a" "$b" "$2"
}

# WHAT TARGET COMMAND CLIENTS PIPELINE REQUESTS REDIS_OPTION...
one_node() {
  local requests args
  requests=$(scaled "$6")
  args=("$3" "$4" "$5" "$requests")
  one_talus
  redis_node 0 "${@:7}"
  if [ "$3" = get ]; then
    fill redis-set "$talus"
    fill redis-set "$peer"
  fi
  ours() { benchmark "$port" "${args[@]}"; }
  theirs() { benchmark "$peer_port" "${args[@]}"; }
  compare "$1" "$2"
}

# TARGET_OF_MEAN TARGET_OF_EACH PIPELINE: what redis-benchmark writes by default
writes() {
  local args=("$3" "$(scaled $((50000 * $3)))") command side _
  one_talus
  redis_node 0 "${always[@]}"
  for _ in $(seq "$rounds"); do
    for command in "${default_writes[@]}"; do
      default_write "$port" "${args[@]}" "$command" >>"$dir/$command.ours"
      default_write "$peer_port" "${args[@]}" "$command" >>"$dir/$command.theirs"
    done
  done
  for command in "${default_writes[@]}"; do
    print_pair "${command^^} x $3, redis always" "$2" "$command"
  done
  for side in ours theirs; do
    for command in "${default_writes[@]}"; do median <"$dir/$command.$side"; done |
      awk '{ sum += log($1) } END { printf "%d\n", exp(sum / NR) }' >"$dir/mean.$side"
  done
  print_pair "their geometric mean x $3" "$1" mean
  # What no server can beat: the client takes all of a core by then.
  ours() { default_write $((peer_port + 10)) "${args[@]}" ping_mbulk; }
  theirs() { default_write "$peer_port" "${args[@]}" lpush; }
  redis_node 1 "${in_memory[@]}"
  compare "the limit x $3: PING of redis, its LPUSH with always" –
}

# REDIS_OPTION...: both servers, with the collections that `small` and `large` make
with_collections() {
  local at
  one_talus
  redis_node 0 "$@"
  for at in "$port" "$peer_port"; do
    small "$at"
    large "$at"
  done
}

# WHAT TARGET PIPELINE REQUESTS WORD...: one command on those
collection() {
  local args=(50 "$3" "$(scaled "$4")" "${@:5}")
  ours() { ask "$port" "${args[@]}"; }
  theirs() { ask "$peer_port" "${args[@]}"; }
  compare "$1" "$2"
}

# TARGET PIPELINE REQUESTS
point_reads() {
  collection "HGET x $2, redis in memory" "$@" hget hash field7
  collection "HGETALL of 10 fields x $2, redis in memory" "$@" hgetall hash
  collection "LINDEX x $2, redis in memory" "$@" lindex list 300
  collection "SISMEMBER of $keys x $2, redis in memory" "$@" sismember set __rand_int__
  collection "ZSCORE of $keys x $2, redis in memory" "$@" zscore sorted __rand_int__
}

# PORT: a hash of ten fields, a list of 600 elements
small() {
  local fields elements
  fields=$(seq -f 'field%.0f value' 10)
  elements=$(seq -f 'element%.0f' 600)
  # shellcheck disable=SC2086 # many words
  { redis-cli -p "$1" hset hash $fields && redis-cli -p "$1" rpush list $elements; } >/dev/null
}

# PORT: a set, a sorted set and two HyperLogLogs with as many members as there are keys
large() {
  build "$1" "$keys" 'sadd set' '&'
  build "$1" "$keys" 'zadd sorted' '& &'
  build "$1" "$keys" 'pfadd counted' '&'
  build "$1" "$keys" 'pfadd others' 'other&'
}

# PORT COUNT COMMAND_AND_KEY FORMAT: so many elements; in the format of each, & stands for its number, as
# redis-benchmark writes it
build() {
  # shellcheck disable=SC2046 # fifty dashes: as many elements a command
  seq 1000000000000 $((1000000000000 + $2 - 1)) | cut -c 2- | sed "s/.*/$4/" |
    paste -d ' ' $(printf -- '- %.0s' {1..50}) | sed "s/^/$3 /" >"$dir/commands"
  built_from=$EPOCHREALTIME
  redis-cli -p "$1" --pipe <"$dir/commands" >/dev/null
}

# BEGIN: seconds since then
since() { awk "BEGIN { printf \"%.2f\n\", $EPOCHREALTIME - $1 }"; }

# PORT WORD...: milliseconds until a line of the reply is there
milliseconds() {
  local begin _
  exec 3<>"/dev/tcp/127.0.0.1/$1"
  begin=$EPOCHREALTIME
  printf '%s\r\n' "${*:2}" >&3
  read -r _ <&3
  awk "BEGIN { printf \"%.1f\", 1000 * ($EPOCHREALTIME - $begin) }"
  exec 3>&-
}

# PORT WORD...: the slowest hundredth of a command that is asked for ten thousand times, in µs
slowest() {
  redis-benchmark -p "$1" -c 1 -n 10000 -r "$elements" --csv "${@:2}" |
    awk -F'"' 'END { printf "%d", 1000 * $14 }'
}

# WHAT COMMAND...: prints what the command does, and the slowest hundredth of the SETs of ten others meanwhile,
# taken for each three seconds: the median of those, and the worst
beside() {
  local seconds=3 busy
  "${@:2}" >"$dir/figures" &
  busy=$!
  while kill -0 "$busy" 2>/dev/null; do
    load p99_us --mode redis-set --clients 10 --addresses "$talus"
  done >"$dir/beside"
  wait "$busy"
  print_row "$1; p99 of others, median and worst, µs" \
    "$(<"$dir/figures"); $(median <"$dir/beside"), $(sort -g "$dir/beside" | tail -n 1)" – – '<= 10000'
}

# COMMAND FORMAT: thousands of elements a second
build_big() {
  build "$port" "$elements" "$1 big" "$2"
  awk "BEGIN { printf \"%d\", $elements / 1000 / $(since "$built_from") }"
}

# FIND TAKE
# shellcheck disable=SC2086 # many words
find_and_take() { echo "$(slowest "$port" $1), $(slowest "$port" $2)"; }

# REQUEST: seconds for a long reply, and by how many MiB the node has grown at most
read_all() {
  local begin=$EPOCHREALTIME before
  echo 5 >"/proc/${pids[talus0]}/clear_refs"
  before=$(memory)
  exec 3<>"/dev/tcp/127.0.0.1/$port"
  printf '%s\r\nQUIT\r\n' "$1" >&3
  [ "$(wc -c <&3)" -gt "$elements" ]
  echo "$(since "$begin"), $(awk "/VmHWM/ { printf \"%d\", \$2 / 1024 - $before }" "/proc/${pids[talus0]}/status")"
}

has_big() { [ "$(redis-cli -p "$1" exists big)" = 1 ]; }

# Seconds until the second node has what the first one has
follow() {
  local begin=$EPOCHREALTIME
  cluster snapshot >/dev/null
  redis-cli -p $((port + 10)) replicaof 127.0.0.1 "$port" >/dev/null
  await talus1 has_big $((port + 10))
  since "$begin"
}

# TYPE COMMAND FORMAT FIND TAKE ALL: a collection of millions, while others write
large_collection() {
  one_talus
  keys=100 fill redis-set "$talus"
  beside "$1 of $elements: built, k/s" build_big "$2" "$3"
  beside "$1: ${4%% *}, ${5%% *}, p99, µs" find_and_take "$4" "$5"
  beside "$1: ${6%% *} of all, s, MiB more" read_all "$6"
  restart >"$dir/figures"
  print_row "$1: kill -9 to first read, s" "$(<"$dir/figures")" – – –
  talus_node 1
  await talus1 redis-cli -p $((port + 10)) ping
  beside "$1: copied to a new node, s" follow
  cluster digest >/dev/null
  print_row "$1: DEL, ms" "$(milliseconds "$port" del big)" – – '<= 5'
}

# WHAT TARGET BUILD_COMMAND BUILD_FORMAT WORD...: changes all over a collection for which there is a tenth of
# the memory that it takes
random_changes() {
  local end
  one_talus
  build "$port" "$elements" "$3 big" "$4"
  kill "${pids[talus0]}" && wait "${pids[talus0]}"
  one_talus --set storage.memory_bytes=64mb
  end=$((SECONDS + $(scaled 300)))
  while [ "$SECONDS" -lt "$end" ]; do
    redis-benchmark -p "$port" -c 50 -n 100000 -r "$elements" --csv "${@:5}" | tail -n 1
  done >"$dir/figures"
  print_row "$1, 50 clients: /s, /s of the slowest 100 000, the longest wait in ms" "$(awk -F'"' '
    { time += 1 / $4; if (NR == 1 || $4 < least) least = $4; if ($16 > longest) longest = $16 }
    END { printf "%d, %d, %d", NR / time, least, longest }' "$dir/figures")" – – "$2"
}

# WHAT MODE
tail_latency() {
  local args=(--mode "$2" --clients 200)
  one_talus
  redis_node 0 "${always[@]}"
  fill redis-set "$talus"
  fill redis-set "$peer"
  ours() { load p999_us "${args[@]}" --addresses "$talus"; }
  theirs() { load p999_us "${args[@]}" --addresses "$peer"; }
  compare "$1" '<= 1'
}

# Seconds from the start of a node that was killed to its answer with a value.
restart() {
  local begin value=''
  kill -9 "${pids[talus0]}"
  wait "${pids[talus0]}" 2>/dev/null || true
  begin=$EPOCHREALTIME
  talus_node 0
  while [ ${#value} != 128 ]; do
    kill -0 "${pids[talus0]}"
    value=$(redis-cli -p "$port" get key:000000000042 2>/dev/null) || sleep 0.01
  done
  since "$begin"
}

# Resident memory of the one node, in MiB.
memory() { awk '/VmRSS/ { printf "%.1f\n", $2 / 1024 }' "/proc/${pids[talus0]}/status"; }

# ---- rows ----

all=(set-50 set-1 set-50x16-memory get-50 get-missing set-3 set-3x16 get-3
  writes-50 writes-50x16 reads-50 reads-50x16 pop-and-count
  large-hash large-list large-set large-sorted-set random-hset random-zadd cold-sort disk-after-delete disk-of-text
  tail-get tail-set beside-keys-get beside-keys-set restart memory-idle memory-writes memory-limit
  memory-limit-3)

row_set-50() {
  one_node 'SET 50 clients, redis appendfsync always' 1.5 set 50 1 100000 "${always[@]}"
}

row_set-1() {
  one_node 'SET 1 client, redis appendfsync always' 1.0 set 1 1 10000 "${always[@]}"
}

row_set-50x16-memory() {
  one_node 'SET 50 x pipeline 16, redis without persistence' 0.8 set 50 16 1000000 "${in_memory[@]}"
}

row_backlog() {
  local requests
  requests=$(scaled 1000000)
  one_talus
  # Another node: one whose backlog was switched off is still busy removing it.
  talus_node 1
  await talus1 redis-cli -p $((port + 10)) ping
  redis-cli -p "$port" TALUS BACKLOG 268435456 >/dev/null
  ours() { benchmark "$port" set 50 16 "$requests"; }
  theirs() { benchmark $((port + 10)) set 50 16 "$requests"; }
  compare 'SET 50 x pipeline 16 with a backlog of changes, and without' –
}

row_get-50() {
  one_node 'GET 50 clients, redis in memory' 1.1 get 50 1 200000 "${in_memory[@]}"
}

row_get-missing() {
  one_talus
  redis_node 0 "${in_memory[@]}"
  fill redis-set "$talus"
  fill redis-set "$peer"
  collection 'GET of missing keys, 50 x pipeline 16, redis in memory' 1.2 16 2000000 get absent:__rand_int__
}

row_writes-50() { writes 1.2 – 1; }
row_writes-50x16() { writes 1.0 0.6 16; }

row_reads-50() {
  with_collections "${in_memory[@]}"
  point_reads 1.0 1 100000
  collection 'LRANGE 100, redis in memory' 1.0 1 50000 lrange list 0 99
  collection 'LRANGE 300, redis in memory' 1.0 1 20000 lrange list 0 299
  collection 'LRANGE 600, redis in memory' 1.0 1 10000 lrange list 0 599
  collection "SRANDMEMBER of $keys, redis in memory" 0.9 1 100000 srandmember set
  collection "ZRANK of $keys, redis in memory" 0.9 1 100000 zrank sorted __rand_int__
  collection "ZRANGE by score, 10 of $keys, redis in memory" 0.9 1 100000 \
    zrange sorted __rand_int__ +inf byscore limit 0 10
  collection 'PFCOUNT, redis in memory' 0.9 1 100000 pfcount counted
}

row_reads-50x16() {
  with_collections "${in_memory[@]}"
  point_reads 0.9 16 500000
}

row_pop-and-count() {
  with_collections "${always[@]}"
  collection "SPOP of $keys, redis always" 0.9 1 50000 spop set
  collection 'PFADD, redis always' 0.9 1 50000 pfadd counted new__rand_int__-__rand_int__
  collection 'PFMERGE, redis always' 0.9 1 10000 pfmerge merged counted others
}

row_large-hash() {
  large_collection hash hset 'field& value&' 'HGET big field__rand_int__' 'HDEL big field__rand_int__' \
    'HGETALL big'
}
row_large-list() {
  large_collection list rpush 'element&' "LINDEX big $((elements / 2))" 'LPOP big' 'LRANGE big 0 -1'
}
row_large-set() {
  large_collection set sadd 'member&' 'SISMEMBER big member__rand_int__' 'SPOP big' 'SMEMBERS big'
}
row_large-sorted-set() {
  large_collection 'sorted set' zadd '& member&' 'ZRANK big member__rand_int__' 'ZPOPMIN big' 'ZRANGE big 0 -1'
}

row_random-hset() {
  random_changes "HSET of random fields of $elements" '>= 15000, <= 100' hset 'field& value&&&' \
    hset big field__rand_int__ value__rand_int____rand_int____rand_int__
}
row_random-zadd() {
  random_changes "ZADD of random members of $elements" '>= 6000, <= 100' zadd '& member&' \
    zadd big __rand_int__ member__rand_int__
}

# The worst that a write can do with the disk: all of the default budget for keys that are in no memory. With
# the limit of reads from the disk, and without.
row_cold-sort() {
  local limit
  one_talus --set storage.memory_bytes=128mb
  fill redis-set "$talus" --value-bytes 512
  build "$port" $((keys / 5)) 'sadd set' '&'
  cluster snapshot >/dev/null
  for limit in 20000 1000000000; do
    redis-cli -p "$port" config set limits.request_disk_reads_max "$limit" >/dev/null
    sleep 2
    # The system is to forget its copy of the files, of which a compaction may remove some meanwhile.
    find "$dir" -name '*.sst' -exec dd if={} iflag=nocache count=0 \; 2>/dev/null || true
    print_row "SORT BY $((keys / 5)) keys on disk, limits.request_disk_reads_max $limit: answered after ms" \
      "$(milliseconds "$port" sort set by 'key:*' alpha store sorted)" – – –
  done
}

# Bytes of all files with rows; a snapshot has them by another name, not twice.
table_bytes() {
  find "$dir/talus0" -name '*.sst' -printf '%i %s\n' | sort -u | awk '{ sum += $2 } END { print sum + 0 }'
}

row_disk-after-delete() {
  local living=$((keys / 10 * (128 + 16))) begin
  one_talus
  fill redis-set "$talus"
  seq -f %012.0f 0 $((keys - 1)) | sed -n '/0$/!s/^/DEL key:/p' | redis-cli -p "$port" --pipe >/dev/null
  begin=$SECONDS
  while [ "$(table_bytes)" -gt $((living * 13 / 10)) ] && [ $((SECONDS - begin)) -lt 600 ]; do sleep 1; done
  print_row "bytes on disk for a byte that lives, after DEL of 9 of 10 of $keys keys, and s until then" \
    "$(awk "BEGIN { printf \"%.2f\", $(table_bytes) / $living }"), $((SECONDS - begin))" – – '<= 1.3'
}

# Records as applications cache them: the same names in each, values of their own.
row_disk-of-text() {
  local at
  one_talus
  redis_node 0 "${in_memory[@]}"
  seq "$keys" | awk '{ printf "SET user:%d \x27{\"id\":%d,\"name\":\"%x %x\",\"email\":\"%x@example.com\",\"created\":%d,\"roles\":[\"reader\"]}\x27\n",
    $1, $1, rand() * 2e9, rand() * 2e9, rand() * 2e9, 1.7e9 + rand() * 1e8 }' >"$dir/commands"
  for at in "$port" "$peer_port"; do redis-cli -p "$at" --pipe <"$dir/commands" >/dev/null; done
  redis-cli -p "$peer_port" save >/dev/null
  redis-cli -p "$port" compact >/dev/null
  sleep "$((5 * seconds))"
  echo $(($(table_bytes) / keys)) >"$dir/bytes.ours"
  echo $(($(stat -c %s "$dir/redis0/dump.rdb") / keys)) >"$dir/bytes.theirs"
  print_pair "bytes on disk for a JSON record, RDB of redis" – bytes
}

row_set-3() {
  three_talus
  three_etcd
  ours() { load ops --mode redis-set --addresses "$(three "$port")"; }
  theirs() { load ops --mode etcd-put --addresses "$(three "$peer_port")"; }
  compare 'SET 3 nodes, 50 clients over all, etcd' 6
}

row_set-3x16() {
  three_talus
  redis_with_replicas
  ours() { load ops --mode redis-set --pipeline 16 --addresses "$(leader)"; }
  theirs() { load ops --mode redis-set-wait --pipeline 16 --addresses "$peer"; }
  compare 'SET 3 nodes, 50 x pipeline 16 to the leader, redis always with 2 replicas, WAIT 1' 1.5
}

row_get-3() {
  keys=$etcd_keys
  three_talus
  three_etcd
  fill redis-set "$(three "$port")"
  fill etcd-put "$(three "$peer_port")"
  ours() { load ops --mode redis-get --addresses "$(three "$port")"; }
  theirs() { load ops --mode etcd-get --addresses "$(three "$peer_port")"; }
  compare 'GET linearizable 3 nodes, 50 clients over all, etcd' 10
}

row_tail-get() { tail_latency 'p99.9 of GET, 200 clients, µs, redis appendfsync always' redis-get; }
row_tail-set() { tail_latency 'p99.9 of SET, 200 clients, µs, redis appendfsync always' redis-set; }
row_beside-keys-get() { tail_beside_keys 'p99 of GET beside KEYS * of 5 M keys, µs, redis' redis-get; }
row_beside-keys-set() { tail_beside_keys 'p99 of SET beside KEYS * of 5 M keys, µs, redis' redis-set; }

# PORT MODE: the slowest hundredth, while somebody else asks for all keys, again and again
beside_keys() {
  local greedy
  # The shell would tell among the rows that it was ended.
  (while redis-cli -p "$1" keys '*' >/dev/null; do :; done) 2>/dev/null &
  greedy=$!
  load p99_us --mode "$2" --clients 10 --addresses "127.0.0.1:$1"
  pkill -P "$greedy"
  wait "$greedy" 2>/dev/null || true
}

# WHAT MODE
tail_beside_keys() {
  local mode=$2
  keys=$restart_keys
  one_talus
  redis_node 0 "${in_memory[@]}"
  fill redis-set "$talus"
  fill redis-set "$peer"
  ours() { beside_keys "$port" "$mode"; }
  theirs() { beside_keys "$peer_port" "$mode"; }
  compare "$1" '<= 10000'
}

row_restart() {
  local _
  keys=$restart_keys
  one_talus
  for _ in $(seq "$rounds"); do
    fill redis-set "$talus"
    restart >>"$dir/ours"
  done
  print_row "kill -9 to first read, $keys keys, s" "$(median <"$dir/ours")" – – '<= 3'
}

row_memory-idle() {
  one_talus
  sleep "$seconds"
  print_row 'memory of an idle, fresh node, MiB' "$(memory)" – – '<= 80'
}

# WHAT TARGET LOAD_OPTION...: memory of the one node while it is written to
memory_of_writes() {
  local writer what figures
  seconds=$(awk "BEGIN { print 60 * $minutes }")
  load ops --mode redis-set --pipeline 16 --addresses "$talus" "${@:3}" >"$dir/ops" &
  writer=$!
  while kill -0 "$writer" 2>/dev/null; do
    memory >>"$dir/memory"
    sleep 1
  done
  wait "$writer"
  what="memory over $minutes minutes of SET 50 x 16$1 ($(<"$dir/ops")/s), MiB: first, median, max"
  figures="$(head -n 1 "$dir/memory"), $(median <"$dir/memory"), $(sort -g "$dir/memory" | tail -n 1)"
  print_row "$what" "$figures" – – "$2"
}

row_memory-writes() {
  one_talus --set storage.memory_bytes=256mb
  memory_of_writes '' –
}

# It fails if a node is killed. Needs root.
row_memory-limit() {
  group_megabytes=512
  keys=100000000
  one_talus
  memory_of_writes ' of 1 KB in a group of 512 MiB' '<= 512' --value-bytes 1024
}

row_memory-limit-3() {
  group_megabytes=512
  keys=100000000
  three_talus
  memory_of_writes ' of 1 KB, 3 nodes in groups of 512 MiB' '<= 512' --value-bytes 1024
  three_voters
}

# shellcheck source=benches/features.sh
source "$(dirname "$0")/features.sh"
# shellcheck source=benches/import.sh
source "$(dirname "$0")/import.sh"
# shellcheck source=benches/replicas.sh
source "$(dirname "$0")/replicas.sh"
# shellcheck source=benches/shards.sh
source "$(dirname "$0")/shards.sh"

# ---- one row after the other, each in a process of its own, so that one may fail ----

# ROW
run() {
  dir=$(mktemp -d)
  trap clean_up EXIT
  "row_$1"
}

rows=("$@")
[ $# != 0 ] || rows=("${all[@]}")
for name in "${rows[@]}"; do
  declare -F "row_$name" >/dev/null || { echo "no row $name; rows: ${all[*]}" >&2 && exit 2; }
done

failed=0
running=''
trap '[ -z "$running" ] || { kill "$running" && wait "$running"; } 2>/dev/null || true' EXIT
print_row what talus peer ratio target
print_row --- --- --- --- ---
for name in "${rows[@]}"; do
  run "$name" &
  running=$!
  wait "$running" || { failed=1 && print_row "$name" failed – – –; }
  running=''
done
exit "$failed"
