# Prometheus for ../compose.yaml. Elsewhere, change the targets and keep the names of the jobs.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

# A copy of ../helm/hulse/monitoring/alerts.yaml beside this file.
rule_files: [alerts.yaml]

scrape_configs:
  - job_name: hulse-broker
    # Brokers set the labels cluster and namespace themselves.
    honor_labels: true
    static_configs:
      - targets: ["broker-1:8080", "broker-2:8080"]
        labels: {cluster: hulse}
  - job_name: hulse-bookie
    static_configs:
      - targets: ["bookie-1:8000", "bookie-2:8000", "bookie-3:8000"]
        labels: {cluster: hulse}
