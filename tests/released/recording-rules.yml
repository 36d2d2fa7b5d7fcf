# For `promtool test rules`: each former name has the value and the labels of its counter.
rule_files: [../../conf/recording-rules.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'talus_log_bytes_written_total{instance="a"}', values: 0+1x2}
      - {series: 'talus_log_entries_appended_total{instance="a"}', values: 0+2x2}
      - {series: 'talus_log_syncs_total{instance="a"}', values: 0+3x2}
      - {series: 'talus_store_drains_total{instance="a"}', values: 0+4x2}
      - {series: 'talus_store_expired_keys_total{instance="a"}', values: 0+5x2}
      - {series: 'talus_store_row_hits_total{instance="a"}', values: 0+6x2}
      - {series: 'talus_store_row_misses_total{instance="a"}', values: 0+7x2}
    promql_expr_test:
      - expr: '{instance="a", __name__!~".*_total"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'talus_log_bytes_written{instance="a"}', value: 2}
          - {labels: 'talus_log_entries_appended{instance="a"}', value: 4}
          - {labels: 'talus_log_syncs{instance="a"}', value: 6}
          - {labels: 'talus_store_drains{instance="a"}', value: 8}
          - {labels: 'talus_store_expired_keys{instance="a"}', value: 10}
          - {labels: 'talus_store_row_hits{instance="a"}', value: 12}
          - {labels: 'talus_store_row_misses{instance="a"}', value: 14}
