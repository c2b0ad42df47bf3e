{{- include "barnabas.validate" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "barnabas.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
data:
  {{- range until (int .Values.replicas) }}
  node-{{ . }}.properties: | {{- include "barnabas.properties" (list $ .) | trim | nindent 4 }}
  {{- end }}
