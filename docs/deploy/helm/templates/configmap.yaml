apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "ottla.metadata" (list . "") | nindent 2 }}
data:
  # The resize job runs before Helm updates this object, so it finds the previous size here.
  replicas: {{ quote .Values.brokers.replicas }}
  server.properties: |
    {{- include "ottla.settings" . | trim | nindent 4 }}
