# Scrapes the client ports, as a user without any role. See docs/operations/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: quorate
    # For the ports of --listen-probes, leave out scheme and tls_config.
    scheme: https
    tls_config:
      ca_file: certs/ca.pem
      cert_file: certs/prometheus.pem
      key_file: certs/prometheus-key.pem
    static_configs:
      - targets: ["10.0.0.1:7701", "10.0.0.2:7701", "10.0.0.3:7701"]
