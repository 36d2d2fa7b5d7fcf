# Rows of compare.sh: what shards cost, and what it takes to split and to move one.
#
# shellcheck shell=bash disable=SC2154,SC2317 # compare.sh has the variables, and calls rows by name

all+=(shards shards-idle shards-failover disk-hang split-and-move growth)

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

# WHAT TARGET COMMAND...: the duration of the command, and the latency and errors of one concurrent writer
print_beside_a_writer() {
  local errors took p99 slowest status=0
  "${@:3}" | "$bin/examples/load" --mode redis-set --clients 1 --warm-up 0 --until-eof --addresses "$talus" >"$dir/writer" || status=$?
  IFS=, read -r _ errors _ took _ _ p99 _ slowest < <(tail -n 1 "$dir/writer")
  print_row "$1, s" "$took" – – "$2"
  print_row 'p99 of one concurrent writer, µs' "$p99" – – –
  print_row 'its slowest write, µs' "$slowest" – – –
  print_row 'its errors, including timeouts' "$errors" – – 0
  return "$status"
}

# Until the first node has neither read nor written a megabyte for five seconds; it fails after a quarter of an hour.
await_rest() {
  local before=-2 end=$((SECONDS + 900)) pid=${pids[talus0]}
  megabytes() { awk '/^[rw]char/ { sum += $2 } END { printf "%d", sum / 1e6 }' "/proc/$pid/io"; }
  while (($(megabytes) > before + 1)); do
    ((SECONDS < end)) || return
    before=$(megabytes)
    sleep 5
  done
}

# N
id_of() { redis-cli -p $((port + 10 * $1)) info | tr -d '\r' | sed -n 's/^raft_node_id://p'; }

# Writes all `keys`, then waits for compactions and for the end of the throttle bypass that heavy writes cause.
fill_and_settle() {
  fill redis-set "$talus" --value-bytes 4096
  await_rest
  sleep 30
}

row_split() {
  keys=$(scaled 1250000)
  talus_node 0 --set shards.voters=1
  await talus0 cluster_at 0 health
  fill_and_settle
  throttled() { curl -s "http://127.0.0.1:$((port + 1))/metrics" | awk '/^talus_background_io_throttled/ { printf "%d", $2 }'; }
  local before
  before=$(throttled)
  print_beside_a_writer "split of $keys keys of 4 KB in two" '<= 60' cluster_at 0 split --shards 2
  print_row 'time throttled, summed over background jobs, s' $(($(throttled) - before)) – – –
}

row_split-and-move() {
  local begin id
  row_split
  print_beside_a_writer 'the next minute, in which the halves compact' – sleep 60
  begin=$EPOCHREALTIME
  talus_node 1 --join "$talus" --set shards.voters=1 --set shards.move_bytes_per_s=0
  await talus1 has_voters 2 0
  print_row 'a node joins after that, s' "$(since "$begin")" – – –
  id=$(id_of 1)
  await_rest
  print_beside_a_writer 'move of one half to another node, at 32 MB/s' – cluster_at 0 move 8192 --from 1 --to "$id"
  # A compaction would remove files under the copy.
  kill -STOP "${pids[talus1]}"
  cp -rl "$dir"/talus1/life-1/shard-8193.*/store-* "$dir/links"
  kill -CONT "${pids[talus1]}"
  begin=$EPOCHREALTIME
  cp -r --reflink=never "$dir/links" "$dir/copy"
  sync -f "$dir/copy"
  print_row "cp and sync of its files ($(du -sm "$dir/copy" | cut -f1) MiB), s" "$(since "$begin")" – – –
  await_rest
  print_beside_a_writer 'move back, without a limit' – cluster_at 0 move 8192 --from "$id" --to 1
}

# N
are_six() { cluster_at "$1" health | grep -q '^healthy: 6 of 6'; }

row_growth() {
  local n before
  megabytes_at_first() { du -scm "$dir"/talus0/life-1/shard-* | awk 'END { print $1 }'; }
  keys=$(scaled 250000)
  three_talus
  fill_and_settle
  before=$(megabytes_at_first)
  print_beside_a_writer "three nodes with $keys keys of 4 KB split into 16 shards" – split_into 16 0
  for n in 3 4 5; do talus_node "$n" --join "$talus"; done
  await talus0 are_six 0
  await_rest
  print_beside_a_writer 'their spread over six nodes' – cluster_at 0 balance --start
  await_rest
  print_ratio 'files of the first node after that and before, MiB' "$(megabytes_at_first)" "$before" –
}
