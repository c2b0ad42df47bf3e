{{/* The server.properties of one node. The argument is (list $ ID). */}}
{{- define "barnabas.properties" -}}
{{- $root := first . -}}
{{- $values := $root.Values -}}
{{- $managed := include "barnabas.managedConfig" . | fromYaml -}}
{{- /* fromYaml returns an error as an entry. The node would then start without its listeners and its security. */ -}}
{{- with $managed.Error }}{{ fail (printf "The values give an invalid broker config: %s" .) }}{{ end -}}

{{- $factor := min 3 $values.replicas -}}
{{- $minIsr := eq $factor 3 | ternary 2 1 -}}
{{- $config := dict
  "default.replication.factor" $factor
  "offsets.topic.replication.factor" $factor
  "transaction.state.log.replication.factor" $factor
  "share.coordinator.state.topic.replication.factor" $factor
  "min.insync.replicas" $minIsr
  "transaction.state.log.min.isr" $minIsr
  "share.coordinator.state.topic.min.isr" $minIsr
-}}
{{- if $values.sasl.enabled }}{{ $_ := set $config "sasl.enabled.mechanisms" "SCRAM-SHA-512" }}{{ end -}}

{{- range $key, $value := $values.config -}}
  {{- if not (regexMatch "^[A-Za-z0-9._-]+$" $key) -}}
    {{- fail (printf "config has the key %q, but a key can contain only letters, digits, dots, underscores and hyphens. Write each config as \"key: value\"." $key) -}}
  {{- else if or (hasKey $managed $key) (has $key (list "broker.id" "log.dir" "controller.quorum.bootstrap.servers")) -}}
    {{- fail (printf "config.%s cannot be set, because the chart derives it. Remove it, and use the values controllers, external, persistence, racks, sasl, schemaRegistry, tier or tls instead." $key) -}}
  {{- else if kindIs "map" $value -}}
    {{- fail (printf "config.%s is a map, but a config needs a single value. Write the whole key on one line, such as \"log.retention.hours: 72\". With --set, escape its dots: --set 'config.log\\.retention\\.hours=72'." $key) -}}
  {{- else if kindIs "slice" $value -}}
    {{- $items := list -}}
    {{- range $value }}{{ $items = append $items (kindIs "float64" . | ternary (toJson .) .) }}{{ end -}}
    {{- $value = join "," $items -}}
  {{- else if kindIs "float64" $value -}}
    {{- /* Helm reads every number of a values file as a float, and would print 1000000 as 1e+06. */ -}}
    {{- if gt $value 9007199254740992.0 -}}
      {{- fail (printf "config.%s is too large for Helm to read exactly. Put the number in quotes." $key) -}}
    {{- end -}}
    {{- $value = toJson $value -}}
  {{- end -}}
  {{- if not (kindIs "invalid" $value) }}{{ $_ := set $config $key $value }}{{ end -}}
{{- end -}}

{{- range $key, $value := mergeOverwrite $config $managed }}
{{- if regexMatch `[\x00-\x08\x0B\x0E-\x1F\x7F\x{10000}-\x{10FFFF}]` (toString $value) }}
  {{- fail (printf "The config %s contains a control character or a character above U+FFFF. Remove it, or pass the value from extraEnv as ${env:NAME}." $key) }}
{{- end }}
{{- /* A properties file is read as ISO-8859-1. For the remaining characters, Go's escapes are the same as Java's. */}}
{{ $key }}={{ toString $value | printf "%+q" | trimPrefix `"` | trimSuffix `"` | replace `\"` `"` }}
{{- end }}
{{- end }}

{{/* The configs that the value `config` cannot override, as YAML. The argument is (list $ ID). */}}
{{- define "barnabas.managedConfig" -}}
{{- $root := first . -}}
{{- $id := last . -}}
{{- $values := $root.Values -}}
{{- $name := include "barnabas.name" $root -}}
{{- $domain := include "barnabas.podDomain" $root -}}
{{- $host := printf "%s-%d.%s" $name $id $domain -}}
{{- $isController := lt $id (int $values.controllers) -}}

{{- $voters := list -}}
{{- range until (int $values.controllers) -}}
  {{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . $name . $domain) -}}
{{- end -}}
{{- $listeners := list "CLIENT://:9092" "BROKER://:9094" -}}
{{- $advertised := list (printf "CLIENT://%s:9092" $host) (printf "BROKER://%s:9094" $host) -}}
{{- if $isController -}}
  {{- $listeners = append $listeners "CONTROLLER://:9093" -}}
  {{- $advertised = append $advertised (printf "CONTROLLER://%s:9093" $host) -}}
{{- end -}}
{{- if $values.external.enabled -}}
  {{- $address := include "barnabas.externalAddress" . | replace "{nodeIP}" "${env:NODE_IP}" | replace "{podIP}" "${env:POD_IP}" -}}
  {{- $listeners = append $listeners (printf "EXTERNAL://:%d" (add $values.external.basePort $id)) -}}
  {{- $advertised = append $advertised (print "EXTERNAL://" $address) -}}
{{- end -}}
{{- $protocol := include "barnabas.protocol" $root }}
node.id: "{{ $id }}"
process.roles: {{ $isController | ternary "broker,controller" "broker" }}
controller.quorum.voters: {{ join "," $voters }}
controller.listener.names: CONTROLLER
inter.broker.listener.name: BROKER
listeners: {{ join "," $listeners }}
advertised.listeners: {{ join "," $advertised | quote }}
listener.security.protocol.map: CLIENT:{{ $protocol }},BROKER:{{ $protocol }},CONTROLLER:{{ $protocol }},EXTERNAL:{{ $protocol }}
broker.rack: {{ if $values.racks }}{{ index $values.racks $id | quote }}{{ else }}${env:ZONE}{{ end }}
# The root of a volume can contain lost+found.
log.dirs: /var/lib/barnabas/data
barnabas.http.listeners: http://:9644
{{- if ($values.schemaRegistry).enabled }}
barnabas.registry.listeners: {{ $values.tls.enabled | ternary "https" "http" }}://:8081
{{- end }}
config.providers: env,dir
config.providers.env.class: org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.dir.class: org.apache.kafka.common.config.provider.DirectoryConfigProvider
{{- range $key := list "url" "endpoint" "region" }}
{{- with get $values.tier $key }}
barnabas.tier.{{ $key }}: {{ quote . }}
{{- end }}
{{- end }}
{{- if $values.tls.enabled }}
ssl.truststore.location: /etc/barnabas/tls/{{ $values.tls.caKey }}
{{- if $values.tls.keystoreKey }}
ssl.keystore.location: /etc/barnabas/tls/{{ $values.tls.keystoreKey }}
{{- else }}
ssl.keystore.key: ${dir:/etc/barnabas/tls:tls.key}
ssl.keystore.certificate.chain: ${dir:/etc/barnabas/tls:tls.crt}
{{- end }}
{{- end }}
{{- if $values.sasl.enabled }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users: {{ concat (list "User:admin" "User:barnabas-node") $values.sasl.superUsers | join ";" | quote }}
barnabas.add.scram: SCRAM-SHA-512=[name=admin,password=${env:ADMIN_PASSWORD}]
sasl.mechanism.inter.broker.protocol: SCRAM-SHA-512
sasl.mechanism.controller.protocol: SCRAM-SHA-512
{{- range list "broker" "controller" }}
listener.name.{{ . }}.sasl.enabled.mechanisms: SCRAM-SHA-512
listener.name.{{ . }}.scram-sha-512.sasl.jaas.config: org.apache.kafka.common.security.scram.ScramLoginModule required username="barnabas-node" password="${env:NODE_PASSWORD}";
{{- end }}
{{- end }}
{{- end }}
