# For `promtool test rules`: a case for each rule of conf/alerts.yml, with a time at which it is silent and a later one at
# which it fires. Series have a value a minute.
rule_files: [../../conf/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'talus_ready{job="talus", instance="a"}', values: 1x4 0x20}
      - {series: 'talus_ready{job="talus", instance="b"}', values: 1x9 0x15}
    promql_expr_test:
      - {eval_time: 8m, expr: &NoNodeIsReady 'count(ALERTS{alertname="TalusNoNodeIsReady", alertstate="firing"})'}
      - {eval_time: 12m, expr: *NoNodeIsReady, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_diverged{job="talus", instance="a"}', values: 0x4 1x20}
    promql_expr_test:
      - {eval_time: 3m, expr: &ReplicaDiverged 'count(ALERTS{alertname="TalusReplicaDiverged", alertstate="firing"})'}
      - {eval_time: 6m, expr: *ReplicaDiverged, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_verifications_failed_total{job="talus", instance="a"}', values: 0x4 1x20}
    promql_expr_test:
      - {eval_time: 3m, expr: &ReplicasDiffer 'count(ALERTS{alertname="TalusReplicasDiffer", alertstate="firing"})'}
      - {eval_time: 6m, expr: *ReplicasDiffer, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_disk_full{job="talus", instance="a"}', values: 0x4 1x20}
    promql_expr_test:
      - {eval_time: 5m, expr: &DiskFull 'count(ALERTS{alertname="TalusDiskFull", alertstate="firing"})'}
      - {eval_time: 7m, expr: *DiskFull, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_cluster_down_replied_total{job="talus", instance="a"}', values: 0x30}
      - {series: 'talus_uncertain_replied_total{job="talus", instance="a"}', values: 0x30}
      - {series: 'talus_busy_replied_total{job="talus", instance="a"}', values: 0+60x30}
    promql_expr_test:
      - {eval_time: 9m, expr: &RequestsFail 'count(ALERTS{alertname="TalusRequestsFail", alertstate="firing"})'}
      - {eval_time: 20m, expr: *RequestsFail, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'up{job="talus", instance="a"}', values: 1x4 0x20}
    promql_expr_test:
      - {eval_time: 6m, expr: &NodeDown 'count(ALERTS{alertname="TalusNodeDown", alertstate="firing"})'}
      - {eval_time: 8m, expr: *NodeDown, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_ready{job="talus", instance="a"}', values: 0x20}
      - {series: 'talus_drained{job="talus", instance="a"}', values: 1x4 0x20}
    promql_expr_test:
      - {eval_time: 8m, expr: &NodeNotReady 'count(ALERTS{alertname="TalusNodeNotReady", alertstate="firing"})'}
      - {eval_time: 11m, expr: *NodeNotReady, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_raft_member_silence_seconds{job="talus", instance="a", member="3"}', values: 0x4 60+60x20}
    promql_expr_test:
      - {eval_time: 4m, expr: &MemberSilent 'count(ALERTS{alertname="TalusMemberSilent", alertstate="firing"})'}
      - {eval_time: 7m, expr: *MemberSilent, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_raft_member_lag_entries{job="talus", instance="a", member="3"}', values: 20000x30}
      - {series: 'talus_raft_member_silence_seconds{job="talus", instance="a", member="3"}', values: 100x4 0x25}
    promql_expr_test:
      - {eval_time: 12m, expr: &MemberBehind 'count(ALERTS{alertname="TalusMemberBehind", alertstate="firing"})'}
      - {eval_time: 16m, expr: *MemberBehind, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_shard_led{job="talus", instance="a", shard="0"}', values: 0x20}
      - {series: 'talus_shard_led{job="talus", instance="b", shard="0"}', values: 1x4 0x15}
      - {series: 'talus_shard_led{job="talus", instance="b", shard="8192"}', values: 1x20}
    promql_expr_test:
      - {eval_time: 4m, expr: &ShardsWithoutLeader 'count(ALERTS{alertname="TalusShardsWithoutLeader", alertstate="firing"})'}
      - {eval_time: 7m, expr: *ShardsWithoutLeader, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_shard_committed_index{job="talus", instance="a", shard="0"}', values: 200000x30}
      - {series: 'talus_shard_applied_index{job="talus", instance="b", shard="0"}', values: 0x30}
      - {series: 'talus_shard_votes{job="talus", instance="b", shard="0"}', values: 0x4 1x25}
    promql_expr_test:
      - {eval_time: 12m, expr: &ShardReplicasBehind 'count(ALERTS{alertname="TalusShardReplicasBehind", alertstate="firing", instance="b"})'}
      - {eval_time: 16m, expr: *ShardReplicasBehind, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_shard_term{job="talus", instance="a", shard="0"}', values: 0 70x4 71+1x20}
    promql_expr_test:
      - {eval_time: 8m, expr: &ShardLeadersChangeOften 'count(ALERTS{alertname="TalusShardLeadersChangeOften", alertstate="firing"})'}
      - {eval_time: 16m, expr: *ShardLeadersChangeOften, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_leader_changes_total{job="talus", instance="a"}', values: 0x4 1+1x20}
    promql_expr_test:
      - {eval_time: 6m, expr: &LeaderChangesOften 'count(ALERTS{alertname="TalusLeaderChangesOften", alertstate="firing"})'}
      - {eval_time: 12m, expr: *LeaderChangesOften, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_write_stage_seconds_bucket{job="talus", instance="a", stage="total", le="0.128"}', values: 0+100x9 950+50x20}
      - {series: 'talus_write_stage_seconds_bucket{job="talus", instance="a", stage="total", le="0.512"}', values: 0+100x30}
      - {series: 'talus_write_stage_seconds_bucket{job="talus", instance="a", stage="total", le="+Inf"}', values: 0+100x30}
    promql_expr_test:
      - {eval_time: 15m, expr: &WritesSlow 'count(ALERTS{alertname="TalusWritesSlow", alertstate="firing"})'}
      - {eval_time: 25m, expr: *WritesSlow, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_store_stalls_total{job="talus", instance="a", cause="x"}', values: 0+1x30}
    promql_expr_test:
      - {eval_time: 10m, expr: &StorageStalls 'count(ALERTS{alertname="TalusStorageStalls", alertstate="firing"})'}
      - {eval_time: 20m, expr: *StorageStalls, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_disk_free_bytes{job="talus", instance="a"}', values: 310-2x30}
      - {series: 'talus_disk_bytes{job="talus", instance="a"}', values: 1000x30}
    promql_expr_test:
      - {eval_time: 18m, expr: &DiskFillsUp 'count(ALERTS{alertname="TalusDiskFillsUp", alertstate="firing"})'}
      - {eval_time: 25m, expr: *DiskFillsUp, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_memory_resident_bytes{job="talus", instance="a"}', values: 80x4 95x20}
      - {series: 'talus_memory_limit_bytes{job="talus", instance="a"}', values: 100x30}
    promql_expr_test:
      - {eval_time: 8m, expr: &MemoryShort 'count(ALERTS{alertname="TalusMemoryShort", alertstate="firing"})'}
      - {eval_time: 11m, expr: *MemoryShort, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_clients_connected{job="talus", instance="a"}', values: 80x4 95x20}
      - {series: 'talus_clients_max{job="talus", instance="a"}', values: 100x30}
    promql_expr_test:
      - {eval_time: 8m, expr: &ClientsNearLimit 'count(ALERTS{alertname="TalusClientsNearLimit", alertstate="firing"})'}
      - {eval_time: 11m, expr: *ClientsNearLimit, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_clock_skew_seconds{job="talus", instance="a"}', values: 0x4 -2x20}
    promql_expr_test:
      - {eval_time: 8m, expr: &ClockWrong 'count(ALERTS{alertname="TalusClockWrong", alertstate="firing"})'}
      - {eval_time: 11m, expr: *ClockWrong, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_log_time_ahead_seconds{job="talus", instance="a"}', values: 1x4 86400x20}
    promql_expr_test:
      - {eval_time: 4m, expr: &LogTimeAhead 'count(ALERTS{alertname="TalusLogTimeAhead", alertstate="firing"})'}
      - {eval_time: 7m, expr: *LogTimeAhead, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_oldest_lock_age_seconds{job="talus", instance="a"}', values: 1x4 60+60x20}
    promql_expr_test:
      - {eval_time: 4m, expr: &LocksHeld 'count(ALERTS{alertname="TalusLocksHeld", alertstate="firing"})'}
      - {eval_time: 7m, expr: *LocksHeld, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_cross_shard_mismatches_total{job="talus", instance="a"}', values: 0x4 1x20}
    promql_expr_test:
      - {eval_time: 4m, expr: &CommitMismatch 'count(ALERTS{alertname="TalusCommitMismatch", alertstate="firing"})'}
      - {eval_time: 7m, expr: *CommitMismatch, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_certificate_expiring{job="talus", instance="a"}', values: 0x4 1x20}
    promql_expr_test:
      - {eval_time: 3m, expr: &CertificateExpires 'count(ALERTS{alertname="TalusCertificateExpires", alertstate="firing"})'}
      - {eval_time: 6m, expr: *CertificateExpires, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_backup_verified_age_seconds{job="talus", instance="a"}', values: 90000x4 100000x25}
    promql_expr_test:
      - {eval_time: 18m, expr: &BackupOld 'count(ALERTS{alertname="TalusBackupOld", alertstate="firing"})'}
      - {eval_time: 21m, expr: *BackupOld, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_shards_unavailable{job="talus", instance="a"}', values: 0x4 2x20}
    promql_expr_test:
      - {eval_time: 4m, expr: &ShardsUnavailable 'count(ALERTS{alertname="TalusShardsUnavailable", alertstate="firing"})'}
      - {eval_time: 8m, expr: *ShardsUnavailable, exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'talus_shards_under_replicated{job="talus", instance="a"}', values: 0x4 2x20}
    promql_expr_test:
      - {eval_time: 15m, expr: &ShardsUnderReplicated 'count(ALERTS{alertname="TalusShardsUnderReplicated", alertstate="firing"})'}
      - {eval_time: 23m, expr: *ShardsUnderReplicated, exp_samples: [{value: 1}]}
