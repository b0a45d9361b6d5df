# prometheus.yml for secure.yaml: Prometheus authenticates with a client certificate.
global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files: [/etc/prometheus/ottla.rules.yml]
scrape_configs:
  # The name that the alerts and the dashboard ask for.
  - job_name: ottla
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/certs/ca.pem
      cert_file: /etc/prometheus/certs/prometheus.pem
      key_file: /etc/prometheus/certs/prometheus.key
    static_configs:
      - targets: ["node-1:7501", "node-2:7501", "node-3:7501"]
