# The Prometheus configuration of packaging/docker-compose.secure.yml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: barnabas
    scheme: https
    tls_config: {ca_file: /secrets/ca.pem}
    basic_auth: {username: prometheus, password_file: /secrets/password}
    static_configs:
      - targets: ["barnabas-1:9644", "barnabas-2:9645", "barnabas-3:9646"]
