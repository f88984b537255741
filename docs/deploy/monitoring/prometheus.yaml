global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: ottla
    static_configs:
      - targets: &nodes ["ottla-1:9644", "ottla-2:9644", "ottla-3:9644"]
        labels: {page: node}
      # Series by topic and partition. No alert needs them.
      - targets: *nodes
        labels: {page: partitions, __metrics_path__: /metrics/partitions}
