{{/* The names of the settings in config that hold a secret. The placeholder of a config provider is not a secret. */}}
{{- define "ottla.secretSettings" -}}
{{- range $key, $value := .Values.config }}
  {{- if and (regexMatch `(password|passphrase|secret|jaas\.config|(secret|access|keystore)\.key)$` $key) (not (regexMatch `^\$\{[^}]*\}$` (toString $value))) }}
    {{- print " " $key }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Not empty if the command line needs a certificate. It presents none otherwise, because the nodes' one may not be valid for clients. */}}
{{- define "ottla.needsClientCertificate" -}}
{{- range $key, $value := .Values.config }}
  {{- if and $.Values.tls.secretName (regexMatch `(?i)^(listener\.name\.internal\.)?ssl\.client\.auth=required$` (print $key "=" $value)) }}true{{ end }}
{{- end }}
{{- end }}

{{/* The server.properties of all nodes. scripts/start.sh adds the settings that differ from pod to pod. */}}
{{- define "ottla.settings" -}}
{{- $transport := ternary "PLAINTEXT" "SSL" (empty .Values.tls.secretName) }}
{{- $protocol := ternary $transport (print "SASL_" $transport) (empty .Values.auth.secretName) }}
{{- $own := dict
  "log.dirs" "/data/ottla"
  "controller.listener.names" "CONTROLLER"
  "listener.security.protocol.map" (printf "CONTROLLER:%s,INTERNAL:%s,EXTERNAL:%s" $transport $protocol $protocol)
  "http.listener" (ternary ":9644" "https://:9644" (empty .Values.tls.secretName))
  "http.anonymous" (ternary "health,metrics" "health" .Values.metrics.anonymous) }}
{{- if .Values.tls.secretName }}
  {{- $_ := set $own "ssl.keystore.location" "/etc/ottla/tls/tls.crt" }}
  {{- $_ := set $own "ssl.key.location" "/etc/ottla/tls/tls.key" }}
  {{- $_ := set $own "ssl.truststore.location" "/etc/ottla/tls/ca.crt" }}
{{- end }}
{{- if .Values.auth.secretName }}
  {{- $_ := set $own "cluster.secret.file" "/etc/ottla/auth/cluster-secret" }}
  {{- $_ := set $own "admin.password.file" "/etc/ottla/auth/admin-password" }}
  {{- if .Values.auth.acls }}
    {{- $_ := set $own "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer" }}
  {{- end }}
{{- end }}
{{- if not (or .Values.auth.acls (hasKey (.Values.config | default dict) "authorizer.class.name")) }}
  {{- $_ := set $own "authorizer.class.name" "off" }}
{{- end }}
{{- $reserved := list "node.id" "broker.id" "broker.rack" "process.roles" "listeners" "advertised.listeners" "inter.broker.listener.name"
  "log.dir" "metadata.log.dir" "admin.user" "controller.quorum.voters" "controller.quorum.bootstrap.servers" "controller.quorum.join"
  "controller.quorum.listen" "controller.quorum.advertise" }}
{{- $config := deepCopy (.Values.config | default dict) }}
{{- if (.Values.oidc).issuer }}
  {{- if not .Values.auth.secretName }}
    {{- fail "oidc.issuer needs auth.secretName, a Secret that also has the key oidc-client-secret" }}
  {{- end }}
  {{- range $value, $key := dict "issuer" "oidc.issuer" "clientId" "oidc.client.id" "consoleUrl" "oidc.console.url" "allow" "oidc.allow" }}
    {{- $_ := set $own $key (required (printf "oidc.issuer needs oidc.%s" $value) (get $.Values.oidc $value)) }}
  {{- end }}
  {{- $_ := set $own "oidc.client.secret" "${auth:/etc/ottla/auth:oidc-client-secret}" }}
  {{- $_ := set $own "config.providers.auth.class" "org.apache.kafka.common.config.provider.DirectoryConfigProvider" }}
  {{- $_ := set $config "config.providers" (list (get $config "config.providers") "auth" | compact | join ",") }}
  {{- $_ := set $config "sasl.enabled.mechanisms" (get $config "sasl.enabled.mechanisms" | default "SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER") }}
{{- end }}
{{- $_ := set $config "http.allowed.hosts" (list (include "ottla.serviceHosts" .) (get $config "http.allowed.hosts") | compact | join ",") }}
{{- range $key, $value := $config }}
  {{- if or (hasKey $own $key) (has $key $reserved) }}
    {{- fail (printf "the chart manages the setting %s: remove it from config" $key) }}
  {{- end }}
  {{- if kindIs "map" $value }}
    {{- fail (printf `config.%s is a map, not a setting: escape the dots, as in --set 'config.log\.retention\.hours=24', or write "log.retention.hours: 24" under config in a file` $key) }}
  {{- end }}
{{- end }}
{{- include "ottla.properties" $own }}
{{- include "ottla.properties" $config }}
{{- end }}

{{/* A map of settings as the lines of a properties file. */}}
{{- define "ottla.properties" -}}
{{- range $key, $value := . }}
  {{- /* Without toJson, a large number would be written as 6.048e+08. */}}
{{ $key }}={{ kindIs "string" $value | ternary $value (toJson $value) | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}
{{- end }}
