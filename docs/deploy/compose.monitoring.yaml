# Adds Prometheus (localhost:9090) and Grafana (localhost:3000) to the three nodes:
#   docker compose -f docs/deploy/compose.yaml -f docs/deploy/compose.monitoring.yaml up --detach
services:
  prometheus:
    image: prom/prometheus:v3.5.0
    command: ["--config.file=/etc/ottla/prometheus.yaml", "--storage.tsdb.path=/prometheus"]
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["./monitoring:/etc/ottla:ro", "prometheus:/prometheus"]
  grafana:
    image: grafana/grafana:12.1.0
    environment:
      # Read-only without a login.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/ottla/dashboard.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./monitoring/dashboard.json:/etc/ottla/dashboard.json:ro
      - ./monitoring/provider.yaml:/etc/grafana/provisioning/dashboards/ottla.yaml:ro
      - ./monitoring/datasource.yaml:/etc/grafana/provisioning/datasources/ottla.yaml:ro

volumes:
  prometheus:
