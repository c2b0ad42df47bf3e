{{- $allUsers := .Values.users | default list }}{{ $acls := .Values.acls | default list -}}
{{- with and .Values.podMonitor.enabled .Values.podMonitor.passwordSecret -}}
  {{- $allUsers = append $allUsers (dict "name" "barnabas-metrics" "passwordSecret" .) -}}
  {{- $acls = append $acls (dict "principal" "User:barnabas-metrics" "resource" "cluster" "operations" (list "Describe")) -}}
{{- end -}}
{{- if or .Values.topics $allUsers $acls .Values.quotas .Values.policies -}}
{{- $name := include "barnabas.name" . -}}
{{- /* The Job connects like a node, because the password of admin and the mechanisms for clients can change. */ -}}
{{- $listener := first (include "barnabas.listeners" . | fromJson).broker -}}
{{- $access := $listener.sasl | ternary (list "--user=barnabas-node") list -}}
{{- if $listener.tls -}}
  {{- $pem := .Values.tls.keystoreKey -}}
  {{- range $option, $entry := dict "ca" .Values.tls.caKey "cert" ($pem | default "tls.crt") "key" ($pem | default "tls.key") -}}
    {{- $access = append $access (printf "--tls-%s=/etc/barnabas/tls/%s" $option $entry) -}}
  {{- end -}}
{{- end -}}
{{- $hosts := list }}{{ $users := list -}}
{{- range until (int .Values.replicas) }}{{ $hosts = append $hosts (printf "%s-%d.%s" $name . (include "barnabas.podDomain" $)) }}{{ end -}}
{{- range $i, $user := $allUsers -}}
  {{- $users = append $users (set (omit $user "passwordSecret") "password_env" (print "USER_PASSWORD_" $i)) -}}
{{- end -}}
{{- $file := merge (dict "users" $users "acls" $acls) (pick .Values "topics" "quotas") -}}
{{- /* With apply.prune, an empty list would remove all policies. */ -}}
{{- with .Values.policies }}{{ $_ := set $file "policies" . }}{{ end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "barnabas.name" . }}-apply
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
data:
  {{- /* toYaml would write large integers with an exponent. */}}
  resources.json: | {{- toPrettyJson $file | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "barnabas.name" . }}-apply
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  # A broker can restart during an attempt.
  backoffLimit: 2
  activeDeadlineSeconds: {{ int .Values.apply.timeoutSeconds }}
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "barnabas.applySelector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations: {{ toJson .Values.apply.podAnnotations }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $key := list "nodeSelector" "tolerations" "serviceAccountName" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      containers:
        - name: apply
          image: {{ include "barnabas.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # New topics are placed only on the brokers that have registered.
          command:
            - bash
            - -c
            - |
              for host in {{ join " " $hosts }}; do
                echo "Waiting for $host"
                until barnabas health --ready --bootstrap $host:{{ $listener.port }} {{ join " " $access }}; do sleep 1; done
              done
              exec barnabas "$@"
            - bash
          args:
            - apply
            - /etc/barnabas/apply/resources.json
            - --yes
            {{- if include "barnabas.authenticates" . }}
            # The Job is a super user, which the command cannot determine on a TLS listener without SASL.
            - --allow-lockout
            {{- end }}
            {{- if .Values.apply.keepPasswords }}
            - --keep-passwords
            {{- end }}
            {{- if .Values.apply.prune }}
            - --prune
            {{- end }}
            {{- if .Values.apply.allowDataLoss }}
            - --allow-data-loss
            {{- end }}
            {{- range $access }}
            - {{ . }}
            {{- end }}
          env:
            - name: BARNABAS_BOOTSTRAP
              value: {{ join (printf ":%v," $listener.port) $hosts }}:{{ $listener.port }}
            {{- if $listener.sasl }}
            - name: BARNABAS_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "barnabas.saslSecret" . | quote }}, key: node-password}}
            {{- end }}
            {{- range $i, $user := $allUsers }}
            - name: USER_PASSWORD_{{ $i }}
              valueFrom: {secretKeyRef: {{ toJson $user.passwordSecret }}}
            {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{- toYaml .Values.apply.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: apply, mountPath: /etc/barnabas/apply, readOnly: true}
            {{- if $listener.tls }}
            - {name: tls, mountPath: /etc/barnabas/tls, readOnly: true}
            {{- end }}
      volumes:
        - {name: apply, configMap: {name: {{ $name }}-apply}}
        {{- if $listener.tls }}
        - {name: tls, secret: {secretName: {{ quote .Values.tls.existingSecret }}}}
        {{- end }}
{{- end }}
