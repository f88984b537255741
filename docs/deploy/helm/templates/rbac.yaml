apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "ottla.metadata" (list . "") | nindent 2 }}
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
  - {kind: ServiceAccount, name: {{ include "ottla.name" . }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
