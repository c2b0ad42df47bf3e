{{- include "barnabas.validate" . -}}
{{- range $set := include "barnabas.sets" . | fromYamlArray }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $set.name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "barnabas.labels" $ | nindent 4 }}
data:
  {{- range until (int $set.replicas) }}
  node-{{ . }}.properties: | {{- include "barnabas.properties" (list $ $set .) | trim | nindent 4 }}
  {{- end }}
{{- end }}
