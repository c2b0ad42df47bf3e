{{- $name := include "barnabas.name" . -}}
{{- $listeners := include "barnabas.listeners" . | fromJson -}}
# The bootstrap address, which selects a ready pod.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  selector: {{- include "barnabas.selector" . | nindent 4 }}
  ports:
    {{- range concat $listeners.client $listeners.registry }}
    - {name: tcp-{{ .portName }}, port: {{ .port }}}
    {{- end }}
---
# The hostnames of the pods. They must resolve before a pod is ready, because readiness needs a quorum.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "barnabas.nodeSelector" . | nindent 4 }}
  ports:
    {{- range concat $listeners.client $listeners.controller $listeners.broker }}
    - {name: tcp-{{ .portName }}, port: {{ .port }}}
    {{- end }}
    - {name: {{ .Values.tls.enabled | ternary "https" "http" }}-metrics, port: 9404}
{{- $service := .Values.external.service }}
{{- if and .Values.external.enabled (ne $service.type "None") }}
{{- range $id := until (int .Values.replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-external-{{ $id }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "barnabas.labels" $ | nindent 4 }}
  {{- with $service.annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ $key }}: {{ replace "{id}" (toString $id) $value | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $service.type }}
  # A broker can lead partitions before it is ready, and it redirects its clients while it shuts down.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  ports:
    {{- range $listeners.external }}
    - name: tcp-{{ .portName }}
      port: {{ add .port $id }}
      {{- if eq $service.type "NodePort" }}
      nodePort: {{ add .port $id }}
      {{- end }}
    {{- end }}
{{- end }}
{{- end }}
