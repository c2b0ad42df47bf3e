{{/* Checks the rules that values.schema.json cannot express. Every template that depends on them includes this one. */}}
{{- define "barnabas.validate" -}}
{{- $replicas := int .Values.replicas -}}
{{- if lt $replicas (int .Values.controllers) -}}
  {{- fail (printf "replicas is %d, but it must be at least controllers (%d). Raise replicas, or set controllers=1 for a new development cluster." $replicas (int .Values.controllers)) -}}
{{- end -}}
{{- range .Values.drainedBrokers -}}
  {{- if lt (int .) $replicas -}}
    {{- fail (printf "drainedBrokers contains %d, but that broker runs with replicas=%d. Remove it from drainedBrokers." (int .) $replicas) -}}
  {{- end -}}
{{- end -}}
{{- if and .Values.racks (lt (len .Values.racks) $replicas) -}}
  {{- fail (printf "racks has %d entries, but replicas is %d. List one rack for each pod." (len .Values.racks) $replicas) -}}
{{- end -}}
{{- if and .Values.clusterId (not (regexMatch "^[A-Za-z0-9_][A-Za-z0-9_-]{21}$" .Values.clusterId)) -}}
  {{- fail (printf "clusterId is %q, but it must be a UUID in 22 base64url characters. Create one with: barnabas kafka-storage random-uuid" .Values.clusterId) -}}
{{- end -}}
{{- if not (regexMatch "^[0-9.]+[MGTP]i?$" .Values.persistence.size) -}}
  {{- fail (printf "persistence.size is %q, but it must be a number with a Kubernetes unit, such as 100Gi." .Values.persistence.size) -}}
{{- end -}}
{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) -}}
  {{- fail (printf "tls.enabled needs tls.existingSecret. Set it to a Secret with a certificate for %s and *.%s." (include "barnabas.host" .) (include "barnabas.podDomain" .)) -}}
{{- end -}}
{{- range $section := list "tls" "sasl" -}}
  {{- $values := get $.Values $section -}}
  {{- if and $values.existingSecret (not $values.enabled) -}}
    {{- fail (printf "%s.existingSecret has no effect, because %s.enabled is false. Set %s.enabled=true, or remove the Secret's name." $section $section $section) -}}
  {{- end -}}
{{- end -}}
{{- if .Values.external.enabled }}{{ include "barnabas.validateExternal" . }}{{ end -}}
{{- end }}

{{- define "barnabas.validateExternal" -}}
{{- $external := .Values.external -}}
{{- $replicas := int .Values.replicas -}}
{{- $first := int $external.basePort -}}
{{- $last := add $first $replicas -1 -}}
{{- $hosts := $external.host -}}
{{- if kindIs "string" $hosts -}}
  {{- $hosts = list $hosts -}}
{{- else if lt (len $hosts) $replicas -}}
  {{- fail (printf "external.host has %d entries, but replicas is %d. List one host for each pod, or use a pattern with {id}." (len $hosts) $replicas) -}}
{{- end -}}
{{- range $hosts -}}
  {{- if not (regexMatch "^(([A-Za-z0-9._-]|\\{(id|nodeIP|podIP)\\})+|\\[([0-9A-Fa-f:]|\\{(id|nodeIP|podIP)\\})+\\])$" .) -}}
    {{- fail (printf "external.host is %q, but it must be a host without a port, and its only placeholders are {id}, {nodeIP} and {podIP}. Set the port with external.basePort." .) -}}
  {{- end -}}
  {{- if and (contains "{nodeIP}" .) (ne $external.service.type "NodePort") -}}
    {{- fail (printf "external.host contains {nodeIP}, which reaches a pod only with external.service.type=NodePort, not %s. Set external.host to the name that clients use, such as kafka-{id}.example.com." $external.service.type) -}}
  {{- end -}}
{{- end -}}
{{- if gt $last 65535 -}}
  {{- fail (printf "external.basePort gives the last broker port %d, but the highest port is 65535. Lower external.basePort." $last) -}}
{{- end -}}
{{- range concat (list 9092 9093 9094 9644) (ternary list (list 8081) (not (.Values.schemaRegistry).enabled)) -}}
  {{- if and (le $first .) (le . $last) -}}
    {{- fail (printf "external.basePort gives the ports %d to %d, but the pods already use %d. Choose another range, such as 31090." $first $last .) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* Compares the values with the objects in the Kubernetes cluster. `helm template` finds none, so it skips this. */}}
{{- define "barnabas.validateUpgrade" -}}
{{- $name := include "barnabas.name" . -}}
{{- $namespace := .Release.Namespace -}}
{{- $replicas := int .Values.replicas -}}
{{- with lookup "apps/v1" "StatefulSet" $namespace $name -}}
  {{- $removed := untilStep $replicas (int .spec.replicas) 1 -}}
  {{- range $removed -}}
    {{- if not (has (toString .) (toStrings $.Values.drainedBrokers)) -}}
      {{- fail (printf "Lowering replicas to %d would stop broker %d, which may still have data. First run: kubectl exec -n %s %s-0 -- barnabas cluster drain %s --yes. Then repeat the upgrade with --set 'drainedBrokers={%s}'." $replicas . $namespace $name (join " " $removed) (join "," $removed)) -}}
    {{- end -}}
  {{- end -}}
  {{- $class := dig "metadata" "annotations" "barnabas/storage-class" "" . -}}
  {{- if ne $class $.Values.persistence.storageClass -}}
    {{- fail (printf "persistence.storageClass is %q, but the volumes were created with %q. Restore the value, or create a new cluster." $.Values.persistence.storageClass $class) -}}
  {{- end -}}
  {{- $size := dig "metadata" "annotations" "barnabas/volume-size" "" . -}}
  {{- if ne $size $.Values.persistence.size -}}
    {{- fail (printf "persistence.size is %s, but a StatefulSet cannot change it from %s. Expand each PersistentVolumeClaim, and run: kubectl delete statefulset -n %s %s --cascade=orphan. The pods keep running. Then repeat the upgrade." $.Values.persistence.size $size $namespace $name) -}}
  {{- end -}}
  {{- $protocol := dig "metadata" "annotations" "barnabas/security-protocol" "" . -}}
  {{- if ne $protocol (include "barnabas.protocol" $) -}}
    {{- fail (printf "tls.enabled and sasl.enabled would change the protocol from %s to %s, so restarted nodes could not reach the others. To change it with downtime, run: kubectl delete statefulset -n %s %s --cascade=foreground. The volumes are kept. Then repeat the upgrade." $protocol (include "barnabas.protocol" $) $namespace $name) -}}
  {{- end -}}
{{- end -}}
{{- if .Values.tls.enabled -}}
  {{- $keys := .Values.tls.keystoreKey | empty | ternary (list "tls.key" "tls.crt") (list .Values.tls.keystoreKey) -}}
  {{- include "barnabas.requireKeys" (list $ "tls" (append $keys .Values.tls.caKey) "Add it, or change tls.keystoreKey or tls.caKey. An empty tls.keystoreKey selects tls.key and tls.crt.") -}}
{{- end -}}
{{- if .Values.sasl.existingSecret -}}
  {{- include "barnabas.requireKeys" (list $ "sasl" (list "admin-password" "node-password") "Add it.") -}}
  {{- /* The broker inserts the passwords into barnabas.add.scram and sasl.jaas.config without escaping them. */ -}}
  {{- $passwords := lookup "v1" "Secret" $namespace .Values.sasl.existingSecret | dig "data" dict -}}
  {{- range list "admin-password" "node-password" -}}
    {{- if get $passwords . | b64dec | regexMatch `[,"\\\r\n]` -}}
      {{- fail (printf "The entry %s of the Secret %s (sasl.existingSecret) contains a line break, a comma, a double quote or a backslash. Use a password without them. kubectl --from-file keeps the line break at the end of a file." . $.Values.sasl.existingSecret) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/*
Fails if an existingSecret lacks an entry. The argument is (list $ SECTION KEYS FIX). A missing Secret is allowed,
because cert-manager or a secret store may create it later.
*/}}
{{- define "barnabas.requireKeys" -}}
{{- $root := first . }}{{ $section := index . 1 }}{{ $keys := index . 2 }}{{ $fix := last . -}}
{{- $name := (get $root.Values $section).existingSecret -}}
{{- with $secret := lookup "v1" "Secret" $root.Release.Namespace $name -}}
  {{- range $keys -}}
    {{- if not (dig "data" . "" $secret) -}}
      {{- fail (printf "%s.existingSecret names the Secret %s, which has no entry %s. %s" $section $name . $fix) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}
