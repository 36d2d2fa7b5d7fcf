# Prometheus alert rules. List this file under `rule_files`, and scrape each cluster as a separate job with
# "talus" in its name. Each alert describes the problem (`summary`) and the suggested fix (`mend`).
groups:
  - name: talus
    rules:
      - alert: TalusNoNodeIsReady
        expr: sum by (job) (talus_ready) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} is ready: the cluster has no quorum or no leader."
          mend: "Run `talus doctor` on any node, and start the missing voters."

      - alert: TalusShardsWithoutLeader
        expr: count by (job) (max by (job, shard) (talus_shard_led) == 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} shards of {{ $labels.job }} have no leader, so their keys are unavailable."
          mend: "Find their voters with `talus cluster shards`, and start those nodes."

      # The minimum ignores a node that is itself cut off from the others.
      - alert: TalusShardsUnavailable
        expr: min by (job) (talus_shards_unavailable) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} shards of {{ $labels.job }} have no quorum."
          mend: "Start the unreachable nodes. If they are permanently lost, run `talus cluster recover`."

      - alert: TalusShardsUnderReplicated
        expr: max by (job) (talus_shards_under_replicated) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} shards of {{ $labels.job }} have a missing, unreachable or damaged voter."
          mend: "Find the affected replicas with `talus cluster shards`. A repair needs another node with free disk space."

      - alert: TalusReplicaDiverged
        expr: talus_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is out of service because its data differs from the majority's."
          mend: "Check the node's disk and memory, then run `talus cluster rebuild MEMBER`."

      - alert: TalusReplicasDiffer
        expr: increase(talus_verifications_failed_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "A consistency check on {{ $labels.instance }} found that replicas differ."
          mend: "Run `talus cluster verify`."

      - alert: TalusDiskFull
        expr: talus_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full. Writes are refused once a majority of voters have full disks."
          mend: "Free up disk space, or delete keys."

      - alert: TalusRequestsFail
        expr: rate(talus_cluster_down_replied_total[5m]) + rate(talus_uncertain_replied_total[5m]) + rate(talus_busy_replied_total[5m]) > 0.1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} keeps returning CLUSTERDOWN, UNCERTAIN or BUSY errors."
          mend: "Check the quorum with `talus cluster status` and the load with `talus top`."

      - alert: TalusNodeDown
        expr: up{job=~".*talus.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          mend: "Start the node. If it is running, check the token that Prometheus sends."

      - alert: TalusNodeNotReady
        expr: talus_ready == 0 unless talus_drained == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running but cannot serve clients."
          mend: "Request /health/ready on the node to see the reason."

      - alert: TalusMemberSilent
        expr: talus_raft_member_silence_seconds > 60
        labels: {severity: warning}
        annotations:
          summary: "The leader cannot reach node {{ $labels.member }} of {{ $labels.job }}."
          mend: "Start the node. If it is permanently lost and every shard has a quorum, run `talus cluster remove {{ $labels.member }}`."

      - alert: TalusMemberBehind
        expr: talus_raft_member_lag_entries > 10000 and talus_raft_member_silence_seconds < 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} of {{ $labels.job }} is reachable but has high replication lag."
          mend: "Check the node's disk and network, and monitor it with `talus cluster status --watch`."

      - alert: TalusLeaderChangesOften
        expr: max by (job) (increase(talus_leader_changes_total[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} changes frequently."
          mend: "Find the unreachable nodes with GET /v1/events, and check those machines."

      - alert: TalusShardReplicasBehind
        expr: count by (job, instance) (max by (job, shard) (talus_shard_committed_index) - on (job, shard) group_right () (talus_shard_applied_index and talus_shard_votes == 1) > 100000)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} voting replicas on {{ $labels.instance }} have high replication lag."
          mend: "Check the node's disk and network, and the shards.move_bytes_per_s setting."

      # A node restart can change a shard's leader twice: on failover, and when leaders are rebalanced.
      - alert: TalusShardLeadersChangeOften
        expr: count by (job) (max by (job, shard) (changes(talus_shard_term[15m])) > 8)
        labels: {severity: warning}
        annotations:
          summary: "The leaders of {{ $value }} shards of {{ $labels.job }} change frequently."
          mend: "Find the unreachable nodes with GET /v1/events, and check those machines."

      - alert: TalusWritesSlow
        expr: histogram_quantile(0.99, rate(talus_write_stage_seconds_bucket{stage="total"}[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 write latency on {{ $labels.instance }} exceeds 250 ms."
          mend: "Run `INFO talus` on the leader to find the slow stage, and `SLOWLOG GET` to find slow requests."

      - alert: TalusStorageStalls
        expr: sum by (job, instance) (rate(talus_store_stalls_total[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Writes on {{ $labels.instance }} are stalling because compactions cannot keep up."
          mend: "Reduce the write load, or use a faster disk."

      - alert: TalusDiskFillsUp
        expr: predict_linear(talus_disk_free_bytes[1h], 6 * 3600) < 0 and talus_disk_free_bytes < 0.3 * talus_disk_bytes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within six hours."
          mend: "Free up disk space, or replace the node with one that has a larger disk."

      - alert: TalusMemoryShort
        expr: talus_memory_resident_bytes > 0.9 * talus_memory_limit_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 90% of its memory limit."
          mend: "Run `MEMORY DOCTOR` on the node."

      - alert: TalusClientsNearLimit
        expr: talus_clients_connected > 0.9 * talus_clients_max
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 90% of its client connection limit."
          mend: "Look for leaked connections with `CLIENT LIST`, or raise server.clients_max."

      - alert: TalusClockWrong
        expr: abs(talus_clock_skew_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the majority's by more than 1 second."
          mend: "Enable time synchronization: `timedatectl set-ntp true`."

      - alert: TalusLogTimeAhead
        expr: talus_log_time_ahead_seconds > 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Log time on {{ $labels.instance }} is ahead of the clocks, so keys with absolute expiry times expire early."
          mend: "Correct the clocks. Then wait for them to catch up, or restore a backup into a new cluster."

      - alert: TalusLocksHeld
        expr: talus_oldest_lock_age_seconds > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A cross-shard transaction has held locks on {{ $labels.instance }} for over 30 seconds, so requests for its keys fail."
          mend: "Find the shard without a quorum with `talus cluster shards`, and start its nodes."

      - alert: TalusCommitMismatch
        expr: increase(talus_cross_shard_mismatches_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "A cross-shard commit on {{ $labels.instance }} differed from its prepared result."
          mend: "Compare the replicas with `talus cluster verify`, and report this bug with the node's log."

      - alert: TalusCertificateExpires
        expr: talus_certificate_expiring == 1
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} has expired, or will within two weeks."
          mend: "Replace the certificate and key files. The node reloads them without a restart."

      - alert: TalusBackupOld
        expr: min by (job) (talus_backup_verified_age_seconds) > 26 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has no verified backup from the last 26 hours."
          mend: "Run `talus backup create`, and schedule backups with `talus backup schedule --every 1day`."
