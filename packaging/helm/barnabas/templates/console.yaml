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
    - {name: {{ $scheme }}, appProtocol: {{ $scheme }}, port: {{ include "barnabas.consolePort" . }}}
{{- if $ingress.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "barnabas.name" . }}-blocked
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  # An Ingress cannot deny a path, but it can route it to a port on which nothing listens. Some ingress controllers
  # would ignore a route to a Service without endpoints.
  selector: {{- include "barnabas.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 9}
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
          {{- /* These paths can name topics and groups without a login. */}}
          {{- range list "/metrics" "/readyz" }}
          - {path: {{ . }}, pathType: Prefix, backend: {service: {name: {{ $name }}-blocked, port: {name: http}}}}
          {{- end }}
          - {path: /, pathType: Prefix, backend: {service: {name: {{ $name }}-console, port: {name: {{ $scheme }}}}}}
{{- end }}
