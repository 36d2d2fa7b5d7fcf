# Prometheus recording rules for dashboards and alerts written for release d5046aa.
# These seven gauges have become counters with the suffix _total.
groups:
  - name: talus-former-names
    rules:
      - record: talus_log_bytes_written
        expr: talus_log_bytes_written_total
      - record: talus_log_entries_appended
        expr: talus_log_entries_appended_total
      - record: talus_log_syncs
        expr: talus_log_syncs_total
      - record: talus_store_drains
        expr: talus_store_drains_total
      - record: talus_store_expired_keys
        expr: talus_store_expired_keys_total
      - record: talus_store_row_hits
        expr: talus_store_row_hits_total
      - record: talus_store_row_misses
        expr: talus_store_row_misses_total
