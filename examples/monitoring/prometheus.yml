# In the project:    votesync up --nodes 3 --publish 5000
# In this directory: prometheus --config.file=prometheus.yml
# Each node is a target: node I has port 5000 + I. For nodes with TLS, see docs/guides/operating.md#monitoring.
rule_files:
  - alerts.yml
scrape_configs:
  - job_name: votesync
    scrape_interval: 10s
    static_configs:
      - targets: ["127.0.0.1:5000", "127.0.0.1:5001", "127.0.0.1:5002"]
