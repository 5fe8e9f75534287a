# Scrapes the masters' client ports as a user with no roles. See docs/operations/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: quorate
    # To scrape the --listen-probes ports instead, remove scheme and tls_config.
    scheme: https
    tls_config:
      ca_file: certs/ca.pem
      cert_file: certs/prometheus.pem
      key_file: certs/prometheus-key.pem
    static_configs:
      - targets: ["10.0.0.1:7701", "10.0.0.2:7701", "10.0.0.3:7701"]
