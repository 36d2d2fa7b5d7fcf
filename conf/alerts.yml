# Alert rules for Prometheus: name this file under `rule_files`. Scrape each cluster as a job of its own, with
# "talus" in its name. Each alert says what has happened (summary) and what to do (mend).
groups:
  - name: talus
    rules:
      - alert: TalusNoNodeIsReady
        expr: sum by (job) (talus_ready) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} can serve: there is no quorum, or no leader."
          mend: "talus doctor, at any node; start the missing voters"

      - alert: TalusShardsWithoutLeader
        expr: count by (job) (max by (job, shard) (talus_shard_led) == 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} of the shards of {{ $labels.job }} have no leader, and their keys are not served."
          mend: "talus cluster shards names their voters; start those"

      - alert: TalusReplicaDiverged
        expr: talus_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: "The data of {{ $labels.instance }} differs from the majority's, and it serves nobody."
          mend: "check its disk and memory, then: talus cluster rebuild MEMBER"

      - alert: TalusReplicasDiffer
        expr: increase(talus_verifications_failed_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has found that replicas differ."
          mend: "talus cluster verify"

      - alert: TalusDiskFull
        expr: talus_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full. Once a majority of them is, writes are refused."
          mend: "make room on it, or delete keys"

      - alert: TalusRequestsFail
        expr: rate(talus_cluster_down_replied_total[5m]) + rate(talus_uncertain_replied_total[5m]) + rate(talus_busy_replied_total[5m]) > 0.1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} keeps answering CLUSTERDOWN, UNCERTAIN or BUSY."
          mend: "talus cluster status, and talus top"

      - alert: TalusNodeDown
        expr: up{job=~".*talus.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          mend: "start it; if it runs, check the token that Prometheus sends"

      - alert: TalusNodeNotReady
        expr: talus_ready == 0 unless talus_drained == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs, and cannot serve."
          mend: "its /health/ready says why"

      - alert: TalusMemberSilent
        expr: talus_raft_member_silence_seconds > 60
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} of {{ $labels.job }} does not answer its leader."
          mend: "start it; if it is gone for good: talus cluster remove {{ $labels.member }}"

      - alert: TalusMemberBehind
        expr: talus_raft_member_lag_entries > 10000 and talus_raft_member_silence_seconds < 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} of {{ $labels.job }} answers, and does not catch up."
          mend: "look at its disk and network: talus cluster status --watch"

      - alert: TalusLeaderChangesOften
        expr: max by (job) (increase(talus_leader_changes_total[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} changes again and again."
          mend: "GET /v1/events tells who was away; look at that machine"

      - alert: TalusShardReplicasBehind
        expr: count by (job, instance) (max by (job, shard) (talus_shard_committed_index) - on (job, shard) group_right () (talus_shard_applied_index and talus_shard_votes == 1) > 100000)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} of the replicas at {{ $labels.instance }} vote, and do not catch up."
          mend: "look at its disk and network, and at shards.move_bytes_per_s"

      # Each restart of a node may change the leader of a shard twice: when it fails over, and when leaders spread.
      - alert: TalusShardLeadersChangeOften
        expr: count by (job) (max by (job, shard) (changes(talus_shard_term[15m])) > 8)
        labels: {severity: warning}
        annotations:
          summary: "The leaders of {{ $value }} of the shards of {{ $labels.job }} change again and again."
          mend: "GET /v1/events tells who was away; look at that machine"

      - alert: TalusWritesSlow
        expr: histogram_quantile(0.99, rate(talus_write_stage_seconds_bucket{stage="total"}[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than one write in a hundred at {{ $labels.instance }} takes over a quarter of a second."
          mend: "INFO talus at the leader tells the stage, SLOWLOG GET the requests"

      - alert: TalusStorageStalls
        expr: sum by (job, instance) (rate(talus_store_stalls_total[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Compactions at {{ $labels.instance }} do not keep up with the writes."
          mend: "write less, or give it a faster disk"

      - alert: TalusDiskFillsUp
        expr: predict_linear(talus_disk_free_bytes[1h], 6 * 3600) < 0 and talus_disk_free_bytes < 0.3 * talus_disk_bytes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within six hours."
          mend: "make room on it, or replace the node by a larger one"

      - alert: TalusMemoryShort
        expr: talus_memory_resident_bytes > 0.9 * talus_memory_limit_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses nine tenths of the memory that it may have."
          mend: "MEMORY DOCTOR"

      - alert: TalusClientsNearLimit
        expr: talus_clients_connected > 0.9 * talus_clients_max
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will soon refuse connections."
          mend: "CLIENT LIST; raise server.clients_max"

      - alert: TalusClockWrong
        expr: abs(talus_clock_skew_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the majority's."
          mend: "timedatectl set-ntp true"

      - alert: TalusCertificateExpires
        expr: talus_certificate_expiring == 1
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} has expired, or will within two weeks."
          mend: "replace its files; they are read again"

      - alert: TalusBackupOld
        expr: min by (job) (talus_backup_verified_age_seconds) > 26 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has no verified backup of the last day."
          mend: "talus backup create; talus backup schedule --every 1day"
