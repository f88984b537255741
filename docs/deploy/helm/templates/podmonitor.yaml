{{- if .Values.metrics.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "ottla.metadata" (list . "") | fromYaml | merge (dict "labels" .Values.metrics.podMonitor.labels) | toYaml | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "ottla.labels" . | nindent 6 }}
      ottla/node: "true"
  podMetricsEndpoints:
    {{- range $page, $path := dict "node" "/metrics" "partitions" "/metrics/partitions" }}
    - port: http
      path: {{ $path }}
      # The alert rules and the dashboard in docs/deploy/monitoring use these labels.
      relabelings:
        - {targetLabel: job, replacement: {{ include "ottla.name" $ }}}
        - {targetLabel: page, replacement: {{ $page }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- with $.Values.tls.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ include "ottla.bootstrapHost" $ }}
        ca:
          secret: {name: {{ quote . }}, key: ca.crt}
      {{- end }}
      {{- with $.Values.metrics.podMonitor.secretName }}
      basicAuth:
        username: {name: {{ quote . }}, key: username}
        password: {name: {{ quote . }}, key: password}
      {{- end }}
    {{- end }}
{{- end }}
