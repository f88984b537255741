apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "ottla.metadata" (list . "") | nindent 2 }}
data:
  # The resize job runs before Helm updates this object, so it finds the previous size here.
  replicas: {{ quote .Values.brokers.replicas }}
  # This is not part of the pods' template, because a rolling update makes no progress in a cluster without a quorum.
  may-start: {{ if (.Values.maintenance).enabled }}{{ join "," .Values.maintenance.except | quote }}{{ else }}all{{ end }}
  offline: |
    {{- .Files.Get "scripts/start.sh" | trim | nindent 4 }}
{{- if include "ottla.secretSettings" . }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "ottla.metadata" (list . "-server-properties") | nindent 2 }}
stringData:
{{- end }}
  server.properties: |
    {{- include "ottla.settings" . | trim | nindent 4 }}
