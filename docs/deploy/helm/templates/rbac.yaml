{{- if dig "create" true (.Values.serviceAccount | default dict) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "ottla.serviceAccount" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
{{- else if .Values.serviceAccount.annotations }}
  {{- fail "serviceAccount.annotations has no effect with serviceAccount.create=false: annotate your own service account" }}
{{- end }}
{{- if .Values.rack.enabled }}
{{- $role := printf "%s:%s:rack" .Release.Namespace (include "ottla.name" .) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $role }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "ottla.serviceAccount" . }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
