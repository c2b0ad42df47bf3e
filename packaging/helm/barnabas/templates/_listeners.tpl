{{/*
The Kafka and schema registry listeners, as a JSON map from the kind to a list. Configs, Services, container ports and
the NetworkPolicy are derived from it.

A port cannot change its protocol while peers use it, so tls.migration adds a second listener of each kind. The nodes
connect to the first one in each list. Broker N adds N to the port of an external listener.
*/}}
{{- define "barnabas.listeners" -}}
{{- $ports := dict "client" 9092 "controller" 9093 "broker" 9094 -}}
{{- if .Values.external.enabled }}{{ $_ := set $ports "external" .Values.external.basePort }}{{ end -}}
{{- if (.Values.schemaRegistry).enabled }}{{ $_ := set $ports "registry" 8081 }}{{ end -}}
{{- $all := dict "external" list "registry" list -}}
{{- range $kind, $port := $ports -}}
  {{- $tls := $.Values.tls.enabled }}{{ $sasl := $.Values.sasl.enabled }}{{ $step := $.Values.tls.migration -}}
  {{- if eq $kind "external" -}}
    {{- $external := $.Values.external -}}
    {{- if kindIs "bool" $external.tls.enabled }}{{ $tls = $external.tls.enabled }}{{ $step = "" }}{{ end -}}
    {{- if kindIs "bool" $external.sasl.enabled }}{{ $sasl = $external.sasl.enabled }}{{ end -}}
  {{- end -}}
  {{- $original := dict "portName" $kind "port" $port "tls" (and $tls (not $step)) -}}
  {{- $added := dict "portName" (print $kind "-tls") "port" (add $port 100) "tls" true -}}
  {{- $steps := dict "" (list $original) "listen" (list $original $added) "connect" (list $added $original) "complete" (list $added) -}}
  {{- range get $steps $step -}}
    {{- $_ := set . "name" (.portName | upper | replace "-" "_") -}}
    {{- $_ := set . "sasl" $sasl -}}
    {{- $_ := set . "protocol" (print ($sasl | ternary "SASL_" "") (.tls | ternary "SSL" "PLAINTEXT")) -}}
  {{- end -}}
  {{- $_ := set $all $kind (get $steps $step) -}}
{{- end -}}
{{ toJson $all }}
{{- end }}

{{/* The protocol that the nodes had before any tls.migration. */}}
{{- define "barnabas.protocol" -}}
{{ if .Values.sasl.enabled }}SASL_{{ end }}{{ and .Values.tls.enabled (not .Values.tls.migration) | ternary "SSL" "PLAINTEXT" }}
{{- end }}

{{/* Not empty if any listener uses SASL. */}}
{{- define "barnabas.hasSasl" -}}
{{ if or .Values.sasl.enabled (and .Values.external.enabled (eq (toString .Values.external.sasl.enabled) "true")) }}true{{ end }}
{{- end }}

{{/* Not empty if any listener authenticates its clients, in which case the chart enables ACLs. */}}
{{- define "barnabas.authenticates" -}}
{{ include "barnabas.hasSasl" . }}{{ .Values.external.tls.clientCaSecret }}
{{- end }}
