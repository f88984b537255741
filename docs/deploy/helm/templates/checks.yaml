{{- /* Refuses combinations of values that cannot work. values.schema.json checks the single values. */}}
{{- $name := include "ottla.name" . }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,40}$" $name) }}
  {{- fail (printf "%s must start with a letter and have at most 41 letters, digits and hyphens: choose another release name" $name) }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $installed := dig "metadata" "annotations" "ottla/fixed" "" (first .spec.volumeClaimTemplates) }}
  {{- if ne $installed (include "ottla.fixed" $) }}
    {{- fail (printf "the cluster was installed with [%s], which cannot change to [%s]: pass the values of the installation" $installed (include "ottla.fixed" $)) }}
  {{- end }}
{{- end }}

{{- with .Values }}
  {{- $_ := required "image.repository is not set: build docs/deploy/Dockerfile, push the image, and give its name" .image.repository }}
  {{- if not .controllers.enabled }}
    {{- if lt (int .brokers.replicas) (int .voters) }}
      {{- fail (printf "brokers.replicas must be at least %v, because that many brokers vote; to install a single node, also set voters=1" .voters) }}
    {{- end }}
    {{- /* After the loss of its volume, the only founder would serve a second, empty cluster behind the same Service. */}}
    {{- if and (eq (int .voters) 1) (gt (int .brokers.replicas) 1) }}
      {{- fail "voters=1 allows only one broker: for more, install a cluster with voters=3" }}
    {{- end }}
  {{- end }}
  {{- range keys (.podLabels | default dict) ((.jobs).podLabels | default dict) }}
    {{- if has . (list "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" "ottla/node") }}
      {{- fail (printf "the chart selects pods by the label %s: remove it from podLabels" .) }}
    {{- end }}
  {{- end }}
  {{- /* A list that is left over would let those nodes start during the next maintenance. */}}
  {{- if and (.maintenance).except (not (.maintenance).enabled) }}
    {{- fail "maintenance.except applies only during maintenance: empty it with --set-json 'maintenance.except=[]'" }}
  {{- end }}
  {{- if and .auth.usersSecretName (not .auth.secretName) }}
    {{- fail "auth.usersSecretName has no effect without SCRAM: set auth.secretName too" }}
  {{- end }}
  {{- if and (ne .external.type "none") (not .auth.secretName) (ne (toString (get .config "open.to.all")) "true") }}
    {{- fail "external.type would open the cluster to anyone: set auth.secretName, or set open.to.all to true in config" }}
  {{- end }}
  {{- if and (eq .external.type "LoadBalancer") (not (contains "{id}" .external.host)) }}
    {{- fail "each broker's load balancer needs a name of its own: set external.host to a pattern such as kafka-{id}.example.com" }}
  {{- end }}
  {{- if and .external.loadBalancerSourceRanges (eq .external.type "NodePort") }}
    {{- fail "external.loadBalancerSourceRanges does not restrict a NodePort: remove it, or set external.type=LoadBalancer" }}
  {{- end }}
  {{- if and .metrics.podMonitor.enabled .auth.secretName (not .metrics.anonymous) (not .metrics.podMonitor.secretName) }}
    {{- fail "Prometheus could not log in: set metrics.podMonitor.secretName or metrics.anonymous=true" }}
  {{- end }}
{{- end }}
