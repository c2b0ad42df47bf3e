{{- if .Values.podMonitor.enabled -}}
{{- if not (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor") -}}
  {{- fail "podMonitor.enabled needs the PodMonitor resource of the Prometheus Operator. Install the operator, or set podMonitor.enabled=false. With helm template, add --api-versions monitoring.coreos.com/v1/PodMonitor." -}}
{{- end -}}
{{- if .Values.podMonitor.passwordSecret -}}
# A PodMonitor can take the username only from a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "barnabas.name" . }}-metrics-user
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
stringData:
  username: barnabas-metrics
---
{{ end -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "barnabas.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "barnabas.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "barnabas.nodeSelector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      interval: {{ .Values.podMonitor.interval }}
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        ca: {secret: {name: {{ quote .Values.tls.existingSecret }}, key: {{ quote .Values.tls.caKey }}}}
        # Prometheus connects to the pod's IP address, which is not in the certificate.
        serverName: {{ include "barnabas.host" . }}
      {{- end }}
      {{- with .Values.podMonitor.passwordSecret }}
      basicAuth:
        username: {name: {{ include "barnabas.name" $ }}-metrics-user, key: username}
        password: {{ toJson . }}
      {{- end }}
      relabelings:
        # The default is the pod's IP address, which changes with every restart.
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
