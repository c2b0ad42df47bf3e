{{- $name := include "barnabas.name" . -}}
{{- $scheme := .Values.console.tls.enabled | ternary "https" "http" -}}
{{- $ingress := .Values.console.ingress }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "barnabas.name" . }}-console
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  selector: {{- include "barnabas.selector" . | nindent 4 }}
  ports:
    - {name: {{ $scheme }}, appProtocol: {{ $scheme }}, port: 9644}
{{- if $ingress.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "barnabas.name" . }}-console
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
  annotations: {{- merge dict $ingress.annotations (dict "nginx.ingress.kubernetes.io/backend-protocol" (upper $scheme)) | toYaml | nindent 4 }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: [{{ quote $ingress.host }}]
      {{- with $ingress.tlsSecret }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote $ingress.host }}
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: {{ $name }}-console, port: {name: {{ $scheme }}}}}}
{{- end }}
