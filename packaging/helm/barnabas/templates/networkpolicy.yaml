{{- if .Values.networkPolicy.enabled -}}
{{- $listeners := include "barnabas.listeners" . | fromJson -}}
{{- $ports := dict "clients" list "external" list "metrics" (list 9404) "console" (list 9644) -}}
{{- range concat $listeners.client $listeners.registry }}{{ $_ := set $ports "clients" (append $ports.clients .port) }}{{ end -}}
{{- range $listeners.external -}}
  {{- $_ := set $ports "external" (untilStep (int .port) (add .port $.Values.replicas | int) 1 | concat $ports.external) -}}
{{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "barnabas.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "barnabas.nodeSelector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "barnabas.nodeSelector" . | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "barnabas.applySelector" . | nindent 14 }}
    {{- range $kind, $numbers := $ports }}
    {{- /* A rule with an empty list would admit every peer or open every port. */}}
    {{- with and $numbers (get $.Values.networkPolicy $kind) }}
    - from: {{ toJson . }}
      ports:
        {{- range $numbers }}
        - port: {{ . }}
        {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
