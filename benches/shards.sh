# Rows of compare.sh: what shards cost, and what it takes to split and to move one.
#
# shellcheck shell=bash disable=SC2154,SC2317 # compare.sh has the variables, and calls rows by name

all+=(shards shards-3 shards-idle shards-failover disk-hang split-and-move split-and-move-in-turns growth growth-in-turns growth-to-memory)

# COUNT N
split_into() { cluster_at "$2" split --shards "$1" >/dev/null 2>&1; }

# N LOAD_OPTION...: a turn of that node. Between its turns it is paused, or it would compact in those of the other.
turn_of() {
  kill -CONT "${pids[talus$1]}"
  load ops --addresses "127.0.0.1:$((port + 10 * $1))" --warm-up 0.2 "${@:2}"
  kill -STOP "${pids[talus$1]}"
}

# WHAT TARGET LOAD_OPTION...: means, for a median would leave out the turns with compactions
split_beside_whole() {
  local options=("${@:3}")
  ours() { turn_of 0 "${options[@]}"; }
  theirs() { turn_of 1 "${options[@]}"; }
  compare "$1" "$2" mean
}

row_shards() {
  local count pipelined=(--mode redis-set --pipeline 16)
  one_talus
  talus_node 1
  await talus1 cluster_at 1 health
  for count in 2 8 16; do
    kill -CONT "${pids[talus0]}"
    split_into "$count" 0
    split_beside_whole "SET 50 x pipeline 16, $count shards and one" "$([ "$count" = 8 ] && echo 0.95 || echo –)" "${pipelined[@]}"
    [ "$count" != 8 ] || split_beside_whole 'the same from 400 clients' – "${pipelined[@]}" --clients 400
  done
  split_beside_whole 'SET 50, 16 shards and one' – --mode redis-set
  split_beside_whole 'GET 50 x pipeline 16, 16 shards and one' – --mode redis-get --pipeline 16
}

row_shards-3() {
  local n whole=$((port + 30))
  three_talus
  split_into 8 0
  talus_node 3
  await talus3 cluster_at 3 health
  for n in 4 5; do talus_node "$n" --join "127.0.0.1:$whole"; done
  is_three() { cluster_at 3 status | grep -q 'of 3 voters, 3 there'; }
  await talus3 is_three
  ours() { load ops --mode redis-set --pipeline 16 --addresses "$(three "$port")"; }
  theirs() { load ops --mode redis-set --pipeline 16 --addresses "$(three "$whole")"; }
  compare 'SET 50 x pipeline 16, three nodes, 8 shards and one' –
}

# Per cent of a core that the first node takes.
busy() {
  local before
  ticks() { awk '{ print $14 + $15 }' "/proc/${pids[talus0]}/stat"; }
  before=$(ticks)
  sleep 20
  awk "BEGIN { printf \"%.1f\", ($(ticks) - $before) * 100 / $(getconf CLK_TCK) / 20 }"
}

row_shards-idle() {
  local one begin
  three_talus
  one=("$(busy)" "$(memory)")
  begin=$EPOCHREALTIME
  split_into 256 0
  print_row 'three empty nodes split into 256 shards, s' "$(since "$begin")" – – –
  # Each takes a snapshot a minute after its start, and closes its files within another.
  sleep 140
  print_row 'one of them, idle, with 256 shards and with one, % of a core' "$(busy)" "${one[0]}" – '+ 2'
  print_row 'the same, MiB' "$(memory)" "${one[1]}" – '+ 95 (100 MB)'
  # Deletions of nothing, so that no data is left.
  timeout 90 redis-cli -p "$port" -r -1 del $(seq 1000) >/dev/null || true
  sleep 90
  print_row 'the same after 90 s of entries for all, MiB' "$(memory)" – – –
  sleep 50
  print_row 'and when they have been idle as long as at first, MiB' "$(memory)" "${one[1]}" – '+ 95 (100 MB)'
}

# N: whether the node of that number leads the shard of slot 0
leads_keys() {
  local metrics
  metrics=$(curl -s "http://127.0.0.1:$((port + 10 * $1 + 1))/metrics")
  if [[ $metrics == *'talus_shard_leads{shard="0"}'* ]]; then
    [[ $metrics == *'talus_shard_leads{shard="0"} 1'* ]]
  else
    [[ $(redis-cli -p $((port + 10 * $1)) role) == master* ]]
  fi
}

# The number of that node.
leader_of_keys() {
  local n
  for n in 0 1 2; do
    ! leads_keys "$n" || break
  done
  leads_keys "$n" && echo "$n"
}

# N: milliseconds until the node after that of this number has written to all shards; it gives up after half a minute
until_written_beside() {
  local begin=$EPOCHREALTIME end=$((SECONDS + 30))
  until [ "$(redis-cli -p $((port + 10 * (($1 + 1) % 3))) mset $(seq 4000))" = OK ] || ((SECONDS > end)); do :; done
  awk "BEGIN { print int(1000 * ($EPOCHREALTIME - $begin)) }"
}

# That time from kill -9 of the leader, which is started again.
without_a_node() {
  local leader
  leader=$(leader_of_keys)
  kill -9 "${pids[talus$leader]}"
  until_written_beside "$leader"
  talus_node "$leader"
  await "talus$leader" cluster_at "$leader" health
}

# That time while no fsync of the leader ends.
without_a_disk() {
  local leader calls=fsync,fdatasync
  leader=$(leader_of_keys)
  strace -qqf -o /dev/null -p "${pids[talus$leader]}" -e trace=$calls -e inject=$calls:delay_exit=600s &
  sleep 0.2
  until_written_beside "$leader"
  kill $!
  await "talus$leader" cluster_at "$leader" health
}

row_disk-hang() {
  local count _
  three_talus
  for count in 1 16; do
    [ "$count" = 1 ] || split_into "$count" 0
    for _ in $(seq "$rounds"); do
      sleep 8
      without_a_disk >>"$dir/hang.$count"
    done
    print_row "a write to all of $count resting shards while the disk of a leader hangs, ms" "$(median <"$dir/hang.$count")" – – –
  done
}

row_shards-failover() {
  local count _
  three_talus
  for count in 1 16 256; do
    [ "$count" = 1 ] || split_into "$count" 0
    for _ in $(seq "$rounds"); do
      sleep 12
      without_a_node >>"$dir/without.$count"
    done
    print_row "from kill -9 of a leader to a write to all of $count resting shards, ms" \
      "$(median <"$dir/without.$count")" – – –
  done
  sleep 140
  without_a_node >"$dir/without.closed"
  print_row 'the same once, when they have closed their files, ms' "$(<"$dir/without.closed")" – – –
}

writer=("$bin/examples/load" --mode redis-set --clients 1 --warm-up 0 --until-eof --addresses)

# COMMAND...: how many seconds it takes, then of one writer meanwhile, in µs, the p99 and the most
beside_a_writer() {
  "$@" | "${writer[@]}" "$talus" >"$dir/writer"
  awk -F, 'END { print $4, $7, $9 }' "$dir/writer"
}

# Hundredths of a second for which a virtual machine has waited for its host, over all cores.
stolen() { awk '$1 == "cpu" { print $9 }' /proc/stat; }

# WHAT COMMAND...; `usual` is the p99 at rest
print_beside_a_writer() {
  local took p99 most before
  before=$(stolen)
  read -r took p99 most < <(beside_a_writer "${@:2}")
  print_row "$1, s" "$took" – – –
  print_ratio 'p99 of one writer meanwhile and before, µs' "$p99" "$usual" '<= 2'
  print_row 'its slowest write meanwhile, µs' "$most" – – –
  print_row 'what the host took away meanwhile, % of a core' "$(awk "BEGIN { printf \"%.1f\", ($(stolen) - $before) / $took }")" – – –
}

# [N]: until the first node, or that one, has neither read nor written a megabyte for five seconds; it fails after a quarter of an hour.
await_rest() {
  local before=-2 end=$((SECONDS + 900)) pid=${pids[talus${1:-0}]}
  megabytes() { awk '/^[rw]char/ { sum += $2 } END { printf "%d", sum / 1e6 }' "/proc/$pid/io"; }
  while (($(megabytes) > before + 1)); do
    ((SECONDS < end)) || return
    before=$(megabytes)
    sleep 5
  done
}

# N
id_of() { redis-cli -p $((port + 10 * $1)) info | tr -d '\r' | sed -n 's/^raft_node_id://p'; }

# N OPTION...: a node with all `keys`, at rest
start_filled() {
  talus_node "$@"
  await "talus$1" cluster_at "$1" health
  fill redis-set "127.0.0.1:$((port + 10 * $1))" --value-bytes 4096
  await_rest "$1"
}

# Sets `usual` to the best of three, so that a bad moment before does not flatter what follows.
measure_at_rest() {
  await_rest
  usual=$(for _ in 1 2 3; do beside_a_writer sleep 5; done | cut -d' ' -f2 | sort -n | sed -n 1p)
}

row_split-and-move() {
  local begin id usual
  keys=$(scaled 1250000)
  start_filled 0 --set shards.voters=1
  # Until compactions hurry no more.
  sleep 25
  measure_at_rest
  print_beside_a_writer 'nothing at all, which shows the noise' sleep 60
  measure_at_rest
  print_beside_a_writer "split of $keys keys of 4 KB in two, until each half has deleted the other" cluster_at 0 split --shards 2
  print_beside_a_writer 'the time after it, in which the halves compact' sleep 60
  begin=$EPOCHREALTIME
  talus_node 1 --join "$talus" --set shards.voters=1 --set shards.move_bytes_per_s=0
  await talus1 has_voters 2 0
  print_row 'a node joins after that, s' "$(since "$begin")" – – –
  id=$(id_of 1)
  measure_at_rest
  print_beside_a_writer 'move of one half to another node, at 32 MB/s' cluster_at 0 move 8192 --from 1 --to "$id"
  # A compaction would remove files under the copy.
  kill -STOP "${pids[talus1]}"
  cp -rl "$dir"/talus1/life-1/shard-8193.*/store-* "$dir/links"
  kill -CONT "${pids[talus1]}"
  begin=$EPOCHREALTIME
  cp -r --reflink=never "$dir/links" "$dir/copy"
  sync -f "$dir/copy"
  print_row "cp and sync of its files ($(du -sm "$dir/copy" | cut -f1) MiB), s" "$(since "$begin")" – – –
  measure_at_rest
  print_beside_a_writer 'move back, without a limit' cluster_at 0 move 8192 --from "$id" --to 1
}

# So that a pause is no reason for an election.
patient=(--set raft.election_timeout_min_ms=4000 --set raft.election_timeout_max_ms=8000)

# SIGNAL N: to the node of that number, those that have joined it (N + 1, 2, 6, 7 and 8), and their writer
signal_side() {
  local step side=("${pids[writer$2]}")
  # shellcheck disable=SC2206 # a node that is not there is no word
  for step in 0 1 2 6 7 8; do side+=(${pids[talus$(($2 + step))]:-}); done
  kill -s "$1" "${side[@]}"
}

# WHAT COMMAND...: nodes 0 and 3 have a writer each, and take turns until the command ends.
# The write in which a pause falls does not count: on three nodes that is nearly one in a hundred, and more on the slower side.
print_beside_a_twin() {
  local work n input inputs=() ours theirs turn=0.5
  "${@:2}" >/dev/null &
  work=$!
  for n in 0 3; do
    exec {input}> >(exec "${writer[@]}" "127.0.0.1:$((port + 10 * n))" --pause $turn >"$dir/writer$n")
    pids[writer$n]=$! inputs+=("$input")
  done
  while kill -0 "$work" 2>/dev/null; do
    signal_side STOP 3 && signal_side CONT 0 && sleep $turn
    signal_side STOP 0 && signal_side CONT 3 && sleep $turn
  done
  signal_side CONT 0
  for input in "${inputs[@]}"; do exec {input}>&-; done
  for n in "$work" "${pids[writer0]}" "${pids[writer3]}"; do wait "$n"; done
  ours=$(awk -F, 'END { print $7 }' "$dir/writer0") theirs=$(awk -F, 'END { print $7 }' "$dir/writer3")
  print_ratio "p99 of one writer $1 and at a twin, µs" "$ours" "$theirs" '<= 2'
}

# The same against a cluster that does nothing else, so that a host which is slow for a minute is slow for both.
# Each round is one more move; the way back has no limit, and is not measured.
row_split-and-move-in-turns() {
  local n round options=(--set shards.voters=1 "${patient[@]}")
  keys=$(scaled 1250000)
  for n in 0 3; do start_filled "$n" "${options[@]}"; done
  # Until compactions hurry no more.
  sleep 25
  print_beside_a_twin 'at rest' sleep 30
  print_beside_a_twin "in a split of $keys keys of 4 KB" split_into 2 0
  # Each side runs half of the time.
  print_beside_a_twin 'in the minute after it' sleep 120
  split_into 2 3
  for n in 0 3; do
    talus_node $((n + 1)) --join "127.0.0.1:$((port + 10 * n))" "${options[@]}" --set shards.move_bytes_per_s=0
    await "talus$((n + 1))" has_voters 2 "$n"
    await_rest "$n"
  done
  for round in $(seq "$rounds"); do
    if ((round > 1)); then
      cluster_at 0 move 8192 --from "$(id_of 1)" --to 1 >/dev/null
      # Until the node that it has left has freed its files.
      sleep 40
      await_rest
    fi
    print_beside_a_twin 'in a move of one half at 32 MB/s' cluster_at 0 move 8192 --from 1 --to "$(id_of 1)"
  done
}

# N
are_six() { cluster_at "$1" health | grep -q '^healthy: 6 of 6'; }

row_growth() {
  local n usual before
  megabytes_at_first() { du -scm "$dir"/talus0/life-1/shard-* | awk 'END { print $1 }'; }
  keys=$(scaled 250000)
  three_talus
  fill redis-set "$talus" --value-bytes 4096
  # Until compactions hurry no more.
  sleep 30
  measure_at_rest
  before=$(megabytes_at_first)
  print_beside_a_writer "three nodes with $keys keys of 4 KB split into 16 shards" split_into 16 0
  for n in 3 4 5; do talus_node "$n" --join "$talus"; done
  await talus0 are_six 0
  measure_at_rest
  print_beside_a_writer 'their spread over six nodes' cluster_at 0 balance --start
  await_rest
  print_ratio 'files of the first node after that and before, MiB' "$(megabytes_at_first)" "$before" –
}

row_growth-in-turns() {
  local n joiner
  keys=$(scaled 250000)
  for n in 0 3; do start_filled "$n" "${patient[@]}"; done
  [ -z "${to_memory-}" ] || disk=$(mktemp -d -p /dev/shm)
  for n in 0 3; do
    for joiner in 1 2; do talus_node $((n + joiner)) --join "127.0.0.1:$((port + 10 * n))" "${patient[@]}"; done
    await "talus$n" has_voters 3 "$n"
    await_rest "$n"
  done
  # Until compactions hurry no more.
  sleep 25
  print_beside_a_twin 'at three nodes at rest' sleep 30
  print_beside_a_twin "while they split $keys keys of 4 KB into 16 shards" split_into 16 0
  print_beside_a_twin 'in the half minute after it' sleep 60
  await_rest
  print_beside_a_twin 'at rest with 16 shards' sleep 30
  split_into 16 3
  for n in 0 3; do
    for joiner in 6 7 8; do talus_node $((n + joiner)) --join "127.0.0.1:$((port + 10 * n))" "${patient[@]}"; done
    await "talus$n" are_six "$n"
    await_rest "$n"
  done
  print_beside_a_twin 'while they spread over six nodes' cluster_at 0 balance --start
}

# The same where the node with the writer has the disk to itself: the others have their files in memory. They still share the cores.
row_growth-to-memory() { to_memory=1 row_growth-in-turns; }
