{{/* The parts that the pods of nodes and of jobs have in common. */}}

{{- define "ottla.podSpec" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "ottla.container" -}}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* Runs a script in ottla's image. The arguments are the context and the script's name. */}}
{{- define "ottla.script" -}}
{{- $root := first . -}}
image: "{{ $root.Values.image.repository }}:{{ $root.Values.image.tag | default $root.Chart.AppVersion }}"
imagePullPolicy: {{ $root.Values.image.pullPolicy }}
{{ include "ottla.container" $root }}
command:
  - bash
  - -c
  - |
    {{- $root.Files.Get (printf "scripts/%s.sh" (last .)) | trim | nindent 4 }}
  - {{ last . }}
{{- end }}

{{/* The argument maps directories in /etc/ottla to the names of Secrets, which may be empty. */}}
{{- define "ottla.secretMounts" -}}
{{- range $name, $secret := . }}
{{- if $secret }}
- {name: {{ $name }}, mountPath: /etc/ottla/{{ $name }}, readOnly: true}
{{- end }}
{{- end }}
{{- end }}

{{/* The arguments are the same map, and whether the pod may start without the Secrets. */}}
{{- define "ottla.secretVolumes" -}}
{{- range $name, $secret := first . }}
{{- if $secret }}
- name: {{ $name }}
  secret: {secretName: {{ quote $secret }}, defaultMode: 0440, optional: {{ last $ }}}
{{- end }}
{{- end }}
{{- end }}
