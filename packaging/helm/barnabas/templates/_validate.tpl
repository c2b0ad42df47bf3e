{{/* Checks the rules that values.schema.json cannot express. Every template that depends on them includes this one. */}}
{{- define "barnabas.validate" -}}
{{- /* The schema does not require the values that older charts lack, because its message could not name the fix. */ -}}
{{- range $path := list "dedicatedControllers" "apply" "console" "networkPolicy" "prometheusRule" "dashboard" "tls.migration" "external.tls" "external.sasl" -}}
  {{- $value := $.Values }}{{ range splitList "." $path }}{{ $value = index $value . }}{{ end -}}
  {{- if kindIs "invalid" $value -}}
    {{- fail (printf "The value %s is missing or null. --reuse-values ignores the defaults of a newer chart, so upgrade with --reset-then-reuse-values instead." $path) -}}
  {{- end -}}
{{- end -}}
{{- $replicas := int .Values.replicas -}}
{{- if and (lt $replicas (int .Values.controllers)) (not .Values.dedicatedControllers.enabled) -}}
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
{{- range $key, $_ := pick (.Values.podLabels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance" "barnabas/cluster" -}}
  {{- fail (printf "podLabels contains %s, by which the nodes find each other. Remove it." $key) -}}
{{- end -}}
{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) -}}
  {{- fail (printf "tls.enabled needs tls.existingSecret. Set it to a Secret with a certificate for %s and *.%s." (include "barnabas.host" .) (include "barnabas.podDomain" .)) -}}
{{- end -}}
{{- if and .Values.tls.migration (not .Values.tls.enabled) -}}
  {{- fail "tls.migration needs tls.enabled. Set tls.enabled=true and tls.existingSecret." -}}
{{- end -}}
{{- range $key := list "default" "offsets.topic" "transaction.state.log" "share.coordinator.state.topic" -}}
  {{- $factor := get $.Values.config (print $key ".replication.factor") | int -}}
  {{- if gt $factor $replicas -}}
    {{- fail (printf "config.%s.replication.factor is %d, but replicas is %d. Lower it, or add brokers." $key $factor $replicas) -}}
  {{- end -}}
{{- end -}}
{{- range list "Security" "Console" "Resources" "Tier" }}{{ include (print "barnabas.validate" .) $ }}{{ end -}}
{{- if .Values.external.enabled }}{{ include "barnabas.validateExternal" . }}{{ end -}}
{{- if and (include "barnabas.authenticates" .) (not (or .Values.sasl.enabled .Values.networkPolicy.enabled .Values.external.trustInternalClients)) -}}
  {{- fail "Only the external listener authenticates, so every pod that can reach the nodes would be a super user. Set sasl.enabled, networkPolicy.enabled or external.trustInternalClients to true." -}}
{{- end -}}
{{- end }}

{{- define "barnabas.validateExternal" -}}
{{- $external := .Values.external -}}
{{- $replicas := int .Values.replicas -}}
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
{{- $listeners := include "barnabas.listeners" . | fromJson -}}
{{- $used := list 9404 9644 -}}
{{- range concat $listeners.client $listeners.controller $listeners.broker $listeners.registry }}{{ $used = append $used (int .port) }}{{ end -}}
{{- range $listeners.external -}}
  {{- $first := int .port }}{{ $last := add $first $replicas -1 -}}
  {{- if gt $last 65535 -}}
    {{- fail (printf "external.basePort gives the last broker port %d, but the highest port is 65535. Lower external.basePort." $last) -}}
  {{- end -}}
  {{- range $used -}}
    {{- if and (le $first .) (le . $last) -}}
      {{- fail (printf "external.basePort gives the ports %d to %d, but the pods already use %d. Choose another range, such as 31090." $first $last .) -}}
    {{- end -}}
  {{- end -}}
  {{- $used = concat $used (list $first $last) -}}
  {{- if and $external.tls.clientCaSecret (not .tls) -}}
    {{- fail (printf "external.tls.clientCaSecret requires client certificates, but port %d has no TLS. Set external.tls.enabled=true." $first) -}}
  {{- end -}}
  {{- if and $external.sasl.mechanisms (not .sasl) -}}
    {{- fail "external.sasl.mechanisms has no effect without SASL. Set external.sasl.enabled=true." -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- define "barnabas.validateSecurity" -}}
{{- $enabled := dict "tls" .Values.tls.enabled "console.tls" .Values.console.tls.enabled -}}
{{- range (include "barnabas.listeners" . | fromJson).external }}{{ if .tls }}{{ $_ := set $enabled "external.tls" true }}{{ end }}{{ end -}}
{{- range $section, $tls := dict "tls" .Values.tls "external.tls" .Values.external.tls "console.tls" .Values.console.tls -}}
  {{- if and (or $tls.existingSecret $tls.clientCaSecret) (not (get $enabled $section)) -}}
    {{- fail (printf "The Secret in %s has no effect, because no such listener uses TLS. Set %s.enabled=true on an enabled listener, or remove the Secret's name." $section $section) -}}
  {{- end -}}
  {{- if and (get $enabled $section) (not $tls.existingSecret) (not $.Values.tls.enabled) -}}
    {{- fail (printf "%s.enabled needs a certificate. Set %s.existingSecret." $section $section) -}}
  {{- end -}}
  {{- if and $tls.existingSecret $tls.keystoreKey $.Values.tls.enabled (not $.Values.tls.keystoreKey) -}}
    {{- fail (printf "tls.keystoreKey is empty, so the key of the nodes would override %s.keystoreKey. Make both empty, or set both." $section) -}}
  {{- end -}}
{{- end -}}
{{- $registryHasCertificates := and .Values.tls.enabled (get .Values.config "listener.name.https.ssl.client.auth") -}}
{{- if and (.Values.schemaRegistry).enabled .Values.external.tls.clientCaSecret (not .Values.sasl.enabled) (not $registryHasCertificates) -}}
  {{- fail "Nobody could log in to the schema registry, because it would need a client certificate. Set sasl.enabled=true, or enable tls and set listener.name.https.ssl.client.auth=requested and listener.name.https.ssl.truststore.location=/etc/barnabas/external-ca/ca.crt in config." -}}
{{- end -}}
{{- if and .Values.sasl.existingSecret (not (include "barnabas.hasSasl" .)) -}}
  {{- fail "sasl.existingSecret has no effect, because sasl.enabled is false. Set sasl.enabled=true, or remove the Secret's name." -}}
{{- end -}}
{{- end }}

{{- define "barnabas.validateConsole" -}}
{{- $ingress := .Values.console.ingress }}{{ $oidc := .Values.console.oidc }}{{ $policy := .Values.networkPolicy -}}
{{- if and $ingress.enabled (not $ingress.host) -}}
  {{- fail "console.ingress.enabled needs console.ingress.host. Set it to the name that browsers use." -}}
{{- end -}}
{{- if and $ingress.enabled (not (include "barnabas.authenticates" .)) (not $oidc.issuerUrl) (not $ingress.allowAnonymous) -}}
  {{- fail "console.ingress.enabled would let everyone read all records, because no listener authenticates. Set sasl.enabled=true, or console.ingress.allowAnonymous=true if the Ingress restricts access." -}}
{{- end -}}
{{- if and $ingress.enabled .Values.external.tls.clientCaSecret (not .Values.sasl.enabled) (not $oidc.issuerUrl) -}}
  {{- fail "Nobody could log in through console.ingress, because an Ingress does not pass client certificates. Set console.oidc or sasl.enabled." -}}
{{- end -}}
{{- if and (values $oidc | compact) (not (and $oidc.issuerUrl $oidc.clientId)) -}}
  {{- fail "console.oidc needs both issuerUrl and clientId. Set them, or remove the other values of console.oidc." -}}
{{- end -}}
{{- if and $oidc.issuerUrl (not $oidc.redirectUrl) (not $ingress.enabled) -}}
  {{- fail "console.oidc needs the public address of the console. Enable console.ingress, or set console.oidc.redirectUrl." -}}
{{- end -}}
{{- if and $oidc.issuerUrl (not (include "barnabas.authenticates" .)) (not (get .Values.config "authorizer.class.name")) -}}
  {{- fail "console.oidc would give every user of the provider full access, because ACLs are off. Set sasl.enabled=true." -}}
{{- end -}}
{{- if and $policy.enabled $ingress.enabled (not $policy.console) -}}
  {{- fail "The NetworkPolicy would block the Ingress. Add the ingress controller to networkPolicy.console." -}}
{{- end -}}
{{- if .Values.podMonitor.enabled -}}
  {{- $acceptsPasswords := or .Values.sasl.enabled (and (include "barnabas.hasSasl" .) (not .Values.external.tls.clientCaSecret)) -}}
  {{- $isPublic := get .Values.config "barnabas.http.metrics.public" | toString | lower | eq "true" -}}
  {{- if and .Values.podMonitor.passwordSecret (not $acceptsPasswords) -}}
    {{- fail "podMonitor.passwordSecret has no effect, because no listener accepts a password alone. Set sasl.enabled=true, or remove it." -}}
  {{- else if and (or (include "barnabas.authenticates" .) $oidc.issuerUrl) (not .Values.podMonitor.passwordSecret) (not $isPublic) -}}
    {{- fail "Prometheus could not read the metrics, because they require authentication. Set podMonitor.passwordSecret on a cluster with SASL, or barnabas.http.metrics.public=true in config." -}}
  {{- end -}}
{{- end -}}
{{- if and $policy.enabled .Values.podMonitor.enabled (not $policy.metrics) -}}
  {{- fail "The NetworkPolicy would block Prometheus. Add it to networkPolicy.metrics." -}}
{{- end -}}
{{- end }}

{{- define "barnabas.validateResources" -}}
{{- range .Values.topics -}}
  {{- if gt (int .replicas) (int $.Values.replicas) -}}
    {{- fail (printf "The topic %s has %d replicas, but there are %d brokers. Lower its replicas." .name (int .replicas) (int $.Values.replicas)) -}}
  {{- end -}}
  {{- $topic := .name -}}
  {{- range $key, $value := .configs -}}
    {{- if and (kindIs "float64" $value) (gt $value 9007199254740992.0) -}}
      {{- fail (printf "%s of the topic %s is too large for Helm to read exactly. Put the number in quotes." $key $topic) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range .Values.users -}}
  {{- if eq .name "barnabas-node" -}}
    {{- fail "users contains barnabas-node, but another password would disconnect the nodes from each other. Remove it." -}}
  {{- else if eq .name "ANONYMOUS" -}}
    {{- fail "users contains ANONYMOUS, which is the principal of unauthenticated clients and can be a super user. Choose another name." -}}
  {{- end -}}
{{- end -}}
{{- if and .Values.users (not (include "barnabas.hasSasl" .)) -}}
  {{- fail "users has no effect, because no listener uses SASL. Set sasl.enabled or external.sasl.enabled to true." -}}
{{- end -}}
{{- if and .Values.acls (not (include "barnabas.authenticates" .)) (not (get .Values.config "authorizer.class.name")) -}}
  {{- fail "acls needs a listener that authenticates. Set sasl.enabled, external.sasl.enabled or external.tls.clientCaSecret." -}}
{{- end -}}
{{- end }}

{{/* A directory can be the bucket only on a volume that all brokers share and that outlives their pods. */}}
{{- define "barnabas.validateTier" -}}
{{- $url := (.Values.tier).url | default (get .Values.config "barnabas.tier.url") | toString -}}
{{- if hasPrefix "file://" $url -}}
  {{- $path := print (trimPrefix "file://" $url | clean) "/" -}}
  {{- $mount := dict "mountPath" "" }}{{ $isShared := false -}}
  {{- range .Values.extraVolumeMounts -}}
    {{- if and (hasPrefix (print (clean .mountPath) "/") $path) (gt (len .mountPath) (len $mount.mountPath)) }}{{ $mount = . }}{{ end -}}
  {{- end -}}
  {{- range .Values.extraVolumes -}}
    {{- if eq .name (get $mount "name") }}{{ $isShared = or .persistentVolumeClaim .nfs .csi .azureFile }}{{ end -}}
  {{- end -}}
  {{- if or (not $isShared) $mount.readOnly $mount.subPathExpr -}}
    {{- fail (printf "The tier URL %s is not on a writable volume that all brokers share. Use an object store, or mount an NFS volume or a ReadWriteMany claim there with extraVolumes and extraVolumeMounts." $url) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* Compares the values with the objects in the Kubernetes cluster. `helm template` finds none, so it skips this. */}}
{{- define "barnabas.validateUpgrade" -}}
{{- $name := include "barnabas.name" . -}}
{{- $namespace := .Release.Namespace -}}
{{- $sets := include "barnabas.sets" . | fromYamlArray -}}
{{- $names := list }}{{ range $sets }}{{ $names = append $names .name }}{{ end -}}
{{- range $set := $sets }}{{ with lookup "apps/v1" "StatefulSet" $namespace $set.name -}}
  {{- $replicas := int $set.replicas -}}
  {{- $removed := untilStep $replicas (int .spec.replicas) 1 -}}
  {{- range $set.brokers | ternary $removed list -}}
    {{- if not (has (toString .) (toStrings $.Values.drainedBrokers)) -}}
      {{- fail (printf "Lowering replicas to %d would stop broker %d, which may still have data. First run: kubectl exec -n %s %s-0 -- barnabas cluster drain %s --yes. Then repeat the upgrade with --set 'drainedBrokers={%s}'." $replicas . $namespace $name (join " " $removed) (join "," $removed)) -}}
    {{- end -}}
  {{- end -}}
  {{- $class := dig "metadata" "annotations" "barnabas/storage-class" "" . -}}
  {{- if ne $class $.Values.persistence.storageClass -}}
    {{- fail (printf "persistence.storageClass is %q, but the volumes were created with %q. Restore the value, or create a new cluster." $.Values.persistence.storageClass $class) -}}
  {{- end -}}
  {{- $size := dig "metadata" "annotations" "barnabas/volume-size" "" . -}}
  {{- if ne $size $set.size -}}
    {{- fail (printf "%s is %s, but a StatefulSet cannot change it from %s. Expand each PersistentVolumeClaim, and run: kubectl delete statefulset -n %s %s --cascade=orphan. The pods keep running. Then repeat the upgrade." $set.sizeValue $set.size $size $namespace $set.name) -}}
  {{- end -}}
  {{- $protocol := dig "metadata" "annotations" "barnabas/security-protocol" "" . -}}
  {{- if ne $protocol (include "barnabas.protocol" $) -}}
    {{- fail (printf "tls.enabled, tls.migration and sasl.enabled would change the protocol from %s to %s, so restarted nodes could not reach the others. To keep a cluster without SASL, set sasl.enabled=false. To enable TLS without downtime, set tls.migration to listen, connect and complete in three upgrades, and keep it at complete. To change the protocol with downtime, run: kubectl delete statefulset -n %s %s --cascade=foreground. The volumes are kept. Then repeat the upgrade." $protocol (include "barnabas.protocol" $) $namespace (join " " $names)) -}}
  {{- end -}}
  {{- /* Only nodes at adjacent steps can reach each other. A pod that is being replaced has the step of the template. */ -}}
  {{- $steps := dict "" 0 "listen" 1 "connect" 2 "complete" 3 }}{{ $template := .spec.template -}}
  {{- range until (int .spec.replicas) -}}
    {{- $pod := printf "%s-%d" $set.name . -}}
    {{- $step := lookup "v1" "Pod" $namespace $pod | default $template | dig "metadata" "annotations" "barnabas/tls-migration" "" -}}
    {{- $distance := sub (get $steps $.Values.tls.migration) (get $steps $step) -}}
    {{- if or (gt $distance 1) (lt $distance -1) -}}
      {{- fail (printf "tls.migration is %q, but the pod %s is at %q. Take the steps listen, connect and complete one at a time, and wait for each rollout." $.Values.tls.migration $pod $step) -}}
    {{- end -}}
  {{- end -}}
{{- end }}{{ end -}}
{{- range $section, $tls := dict "tls" .Values.tls "external.tls" .Values.external.tls "console.tls" .Values.console.tls -}}
  {{- $keys := $tls.keystoreKey | empty | ternary (list "tls.key" "tls.crt") (list $tls.keystoreKey) -}}
  {{- include "barnabas.requireKeys" (list $ $tls.existingSecret $keys (printf "Add it, or change %s.keystoreKey. An empty value selects tls.key and tls.crt." $section)) -}}
{{- end -}}
{{- include "barnabas.requireKeys" (list $ .Values.tls.existingSecret (list .Values.tls.caKey) "Add it, or change tls.caKey.") -}}
{{- include "barnabas.requireKeys" (list $ .Values.external.tls.clientCaSecret (list "ca.crt") "Add it, or change external.tls.clientCaSecret.") -}}
{{- include "barnabas.requireKeys" (list $ .Values.console.oidc.existingSecret (list "client-secret") "Add it, or change console.oidc.existingSecret.") -}}
{{- range .Values.users -}}
  {{- include "barnabas.requireKeys" (list $ .passwordSecret.name (list .passwordSecret.key) (printf "Add it, or change the passwordSecret of %s." .name)) -}}
{{- end -}}
{{- with .Values.podMonitor.passwordSecret -}}
  {{- include "barnabas.requireKeys" (list $ .name (list .key) "Add it, or change podMonitor.passwordSecret.") -}}
{{- end -}}
{{- if .Values.sasl.existingSecret -}}
  {{- include "barnabas.requireKeys" (list $ .Values.sasl.existingSecret (list "admin-password" "node-password") "Add it, or change sasl.existingSecret.") -}}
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
Fails if a Secret lacks an entry. The argument is (list $ NAME KEYS FIX). A missing Secret is allowed,
because cert-manager or a secret store may create it later.
*/}}
{{- define "barnabas.requireKeys" -}}
{{- $root := first . }}{{ $name := index . 1 }}{{ $keys := index . 2 }}{{ $fix := last . -}}
{{- with $secret := and $name (lookup "v1" "Secret" $root.Release.Namespace $name) -}}
  {{- range $keys -}}
    {{- if not (dig "data" . "" $secret) -}}
      {{- fail (printf "The Secret %s has no entry %s. %s" $name . $fix) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}
