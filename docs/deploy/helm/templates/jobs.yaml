{{- /* The hooks. Decommissioning is a hook of the release and not of the pod, because a pod cannot tell its removal from a restart. */}}
{{- $name := include "ottla.name" . }}
{{- $bootstrap := list }}
{{- range until (int (min 3 .Values.brokers.replicas)) }}
  {{- $bootstrap = append $bootstrap (printf "%s-%d.%s:9092" $name . (include "ottla.domain" $)) }}
{{- end }}
{{- $isMaintenance := not (empty (.Values.maintenance).enabled) }}
{{- range $job := ternary (list "resize") (list "resize" "users") (or $isMaintenance (empty .Values.auth.usersSecretName)) }}
{{- $isResize := eq $job "resize" }}
{{- $secrets := dict "tls" $.Values.tls.secretName "auth" $.Values.auth.secretName "users" (ternary "" $.Values.auth.usersSecretName $isResize) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "ottla.metadata" (list $ (print "-" $job)) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ ternary "pre-upgrade,pre-rollback" "post-install,post-upgrade" $isResize }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- /* A refused resize would be refused again, whereas the users job may meet a rolling restart. */}}
  backoffLimit: {{ ternary 0 3 $isResize }}
  template:
    metadata:
      labels:
        {{- include "ottla.labels" $ | nindent 8 }}
        app.kubernetes.io/component: {{ $job }}
        {{- with ($.Values.jobs).podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with ($.Values.jobs).podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "ottla.podSpec" $ | nindent 6 }}
      {{- pick $.Values.brokers "nodeSelector" "tolerations" | toYaml | nindent 6 }}
      restartPolicy: Never
      # A job that the next upgrade replaces must not go on working against its successor.
      terminationGracePeriodSeconds: 1
      containers:
        - name: {{ $job }}
          {{- include "ottla.script" (list $ $job) | nindent 10 }}
          args:
            - --bootstrap={{ join "," $bootstrap }}
            {{- if $secrets.tls }}
            - --tls-ca=/etc/ottla/tls/ca.crt
            {{- end }}
            {{- if include "ottla.needsClientCertificate" $ }}
            - --tls-cert=/etc/ottla/tls/tls.crt
            - --tls-key=/etc/ottla/tls/tls.key
            {{- end }}
            {{- if $secrets.auth }}
            - --secret-file=/etc/ottla/auth/cluster-secret
            {{- end }}
          {{- if $isResize }}
          env:
            - {name: STATEFUL_SET, value: {{ $name }}}
            - {name: REPLICAS, value: {{ quote $.Values.brokers.replicas }}}
            - {name: INSTALLED_REPLICAS, valueFrom: {configMapKeyRef: {name: {{ $name }}, key: replicas, optional: true}}}
            - {name: THROTTLE, value: {{ quote $.Values.decommissionThrottle }}}
            {{- if $isMaintenance }}
            - {name: MAINTENANCE, value: "true"}
            {{- end }}
          {{- end }}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {cpu: 1, memory: 1Gi}
          volumeMounts:
            {{- include "ottla.secretMounts" $secrets | trim | default "[]" | nindent 12 }}
      volumes:
        {{- /* Argo CD runs the resize job before its first sync, when the Secrets may not exist yet. */}}
        {{- include "ottla.secretVolumes" (list $secrets $isResize) | trim | default "[]" | nindent 8 }}
{{- end }}
