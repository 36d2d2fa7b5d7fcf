# Rows of compare.sh for scripts, streams, queues and messages, and for what users, tracking, keyspace events and
# TLS cost.
#
# shellcheck shell=bash disable=SC2154,SC2034 # variables are compare.sh's
# shellcheck disable=SC2317 # rows are called by name

all+=(eval-write eval-read xadd group group-pending job-queue publish publish-across
  with-acl with-tracking with-notifications with-tls)

value=$(printf 'v%.0s' {1..128})

# REDIS_OPTION...
both_servers() {
  one_talus
  redis_node 0 "$@"
}

# WHAT TARGET LOAD_OPTION...: the same load on both
same_load() {
  local args=("${@:3}")
  ours() { load ops --addresses "$talus" "${args[@]}"; }
  theirs() { load ops --addresses "$peer" "${args[@]}"; }
  seconds=$(scaled 3) compare "$1" "$2"
}

# WHAT TARGET WORD...: one command, alone and in pipelines
alone_and_pipelined() {
  collection "$1, 50 clients" "$2" 1 50000 "${@:3}"
  collection "$1, 50 x pipeline 16" "$2" 16 300000 "${@:3}"
}

row_eval-write() {
  # A rate limiter.
  local script="local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], 3600) end return n"
  both_servers "${always[@]}"
  alone_and_pipelined 'EVAL of INCR and EXPIRE, redis always' 1.0 eval "$script" 1 key:__rand_int__
}

row_eval-read() {
  local script="return redis.call('GET', KEYS[1])"
  both_servers "${in_memory[@]}"
  fill redis-set "$talus"
  fill redis-set "$peer"
  alone_and_pipelined 'EVAL of GET, redis in memory' 0.7 eval "$script" 1 key:__rand_int__
  alone_and_pipelined 'EVAL_RO of GET, redis in memory' 0.7 eval_ro "$script" 1 key:__rand_int__
}

row_xadd() {
  both_servers "${always[@]}"
  alone_and_pipelined 'XADD, redis always' 1.0 xadd stream '*' field "$value"
}

# PORT PENDING NEW: a stream whose entries have the ids 1-0, 1-1 …, and a group that has read the first of them
stream_with_group() {
  {
    echo 'XGROUP CREATE stream group 0 MKSTREAM'
    seq -f "XADD stream 1-%.0f field $value" 0 $(($2 + $3 - 1))
    seq $(($2 / 100)) | sed 's/.*/XREADGROUP GROUP group absent COUNT 100 STREAMS stream >/'
  } | redis-cli -p "$1" --pipe >/dev/null
}

# PENDING
consume() {
  local entries at
  entries=$(scaled 50000)
  both_servers "${always[@]}"
  for at in "$port" "$peer_port"; do stream_with_group "$at" "$1" $((entries * rounds)); done
  same_load "XREADGROUP + XACK, $1 pending, 50 clients, entries/s, redis always" 0.8 \
    --mode redis-group --warm-up 0 --requests "$entries"
}

row_group() { consume 0; }

row_group-pending() {
  consume "$keys"
  collection "XPENDING, summary of $keys, redis" – 1 50000 xpending stream group
  collection "XPENDING, 10 of $keys, redis" – 1 50000 xpending stream group 1-__rand_int__ + 10
  collection "XAUTOCLAIM, 1 of $keys, redis always" – 1 20000 xautoclaim stream group other 0 1-__rand_int__ count 1
  collection "XACK, any of $keys, redis always" – 1 20000 xack stream group 1-__rand_int__
}

row_job-queue() {
  local pairs
  both_servers "${always[@]}"
  for pairs in 1 25; do
    same_load "LPUSH, BLMOVE, LREM, $pairs + $pairs clients, jobs/s, redis always" 1.0 \
      --mode redis-queue --clients "$pairs"
  done
}

# WHERE TARGET ADDRESS_OF_OUR_SUBSCRIBERS: messages a second that reach all
publish() {
  local at=$3 pipeline args
  redis_node 0 "${in_memory[@]}"
  ours() { load ops "${args[@]}" --addresses "$talus" --subscribers-at "$at"; }
  theirs() { load ops "${args[@]}" --addresses "$peer"; }
  for pipeline in 1 16; do
    args=(--mode redis-publish --clients 1 --subscribers 100 --pipeline "$pipeline")
    seconds=$(scaled 3) compare "PUBLISH x $pipeline to 100 subscribers at $1 node, one redis" "$2"
  done
}

row_publish() {
  one_talus
  publish 'the same' 0.9 "$talus"
}

row_publish-across() {
  three_talus
  publish another 0.6 "127.0.0.1:$((port + 10))"
}

# WHAT LOAD_OPTION...: the node that runs, with these options, against another one as it is by default. With
# pipelines, so that the network does not hide the cost.
switched_on() {
  local plain=127.0.0.1:$((port + 10)) options=("${@:2}") command
  keys=$(scaled 100000)
  talus_node 1
  await talus1 redis-cli -p $((port + 10)) ping
  fill redis-set "$talus"
  fill redis-set "$plain"
  ours() { load ops --mode "redis-$command" --pipeline 16 --addresses "$talus" "${options[@]}"; }
  theirs() { load ops --mode "redis-$command" --pipeline 16 --addresses "$plain"; }
  for command in get set; do
    seconds=$(scaled 3) compare "${command^^} 50 x pipeline 16 $1, talus without" 0.95
  done
}

row_with-acl() {
  one_talus
  redis-cli -e -p "$port" acl setuser app on '>secret' '~other:*' '~key:*' +@read +@write -@dangerous >/dev/null
  switched_on 'as a user with key patterns' --on-connect 'AUTH app secret'
}

# Reads are remembered and writes looked up; no invalidation is sent, as the readers are gone by then.
row_with-tracking() {
  one_talus
  switched_on 'with CLIENT TRACKING ON' --on-connect 'CLIENT TRACKING ON'
}

row_with-notifications() {
  one_talus
  redis-cli -e -p "$port" config set notify-keyspace-events KEA >/dev/null
  redis-cli -p "$port" subscribe __keyevent@0__:expired >/dev/null 2>&1 &
  pids[subscriber]=$!
  switched_on 'with all keyspace events and a subscriber of expirations'
}

# One node, at its two ports. The client pays for TLS, too, on the same cores.
row_with-tls() {
  local at=$((port + 3)) files=$dir/tls args command
  keys=$(scaled 100000)
  "$bin/talus" tls init 127.0.0.1 --dir "$files" >/dev/null
  one_talus --config "$files/127.0.0.1.toml" --set tls.http=no --set tls.auth_clients=no --tls-port "$at"
  fill redis-set "$talus"
  ours() { benchmark "$at" "${args[@]}" --tls --cacert "$files/ca.crt"; }
  theirs() { benchmark "$port" "${args[@]}"; }
  for command in get set; do
    args=("$command" 50 16 "$(scaled 2000000)")
    compare "${command^^} 50 x pipeline 16 over TLS, talus without" 0.7
  done
}
