# Prometheus for the nodes that "denamo cluster" starts. Try it with:
#   prometheus --config.file cli/conf/prometheus.yaml
# For nodes with certificates and a secret, the last four lines replace the line before them.
# cli/docs/operate/monitoring.md makes the user.
global: { scrape_interval: 15s }
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: denamo
    static_configs: [{ targets: ["127.0.0.1:8080", "127.0.0.1:8081", "127.0.0.1:8082"] }]
    # static_configs: [{ targets: ["node1.example:9001", "node2.example:9001", "node3.example:9001"] }]
    # scheme: https
    # tls_config: { ca_file: /etc/denamo/authority.pem }
    # basic_auth: { username: prometheus, password_file: /etc/denamo/prometheus.password }
