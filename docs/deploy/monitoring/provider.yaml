# Tells Grafana where the dashboard is.
apiVersion: 1
providers:
  - {name: ottla, type: file, options: {path: /etc/ottla}}
