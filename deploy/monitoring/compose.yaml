# Adds Prometheus and Grafana to ../compose.yaml, from whose directory the paths start.
# See docs/operate/monitoring.md.
services:
  prometheus:
    image: quay.io/prometheus/prometheus:v3.5.0
    restart: unless-stopped
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./monitoring/prometheus.yaml:/etc/prometheus/prometheus.yml:ro
      - ./helm/hulse/monitoring/alerts.yaml:/etc/prometheus/alerts.yaml:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.1.0
    restart: unless-stopped
    ports: ["127.0.0.1:3000:3000"]
    volumes: ["./helm/hulse/monitoring/dashboard.json:/etc/grafana/dashboards/hulse.json:ro"]
    configs:
      - {source: grafana-data-source, target: /etc/grafana/provisioning/datasources/hulse.yaml}
      - {source: grafana-dashboards, target: /etc/grafana/provisioning/dashboards/hulse.yaml}

configs:
  grafana-data-source:
    content: |
      apiVersion: 1
      datasources: [{name: Prometheus, type: prometheus, access: proxy, url: "http://prometheus:9090", isDefault: true}]
  grafana-dashboards:
    content: |
      apiVersion: 1
      providers: [{name: hulse, type: file, options: {path: /etc/grafana/dashboards}}]

volumes:
  prometheus:
