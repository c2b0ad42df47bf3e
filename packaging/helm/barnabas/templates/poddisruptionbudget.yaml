{{- if .Values.podDisruptionBudget.enabled -}}
{{- range $set := include "barnabas.sets" . | fromYamlArray }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $set.name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "barnabas.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- toYaml $set.selector | nindent 6 }}
{{- end }}
{{- end }}
