{{- $name := include "barnabas.name" . -}}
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
    - {name: tcp-client, port: 9092}
    {{- if (.Values.schemaRegistry).enabled }}
    - {name: tcp-registry, port: 8081}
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
  selector: {{- include "barnabas.selector" . | nindent 4 }}
  ports:
    - {name: tcp-client, port: 9092}
    - {name: tcp-controller, port: 9093}
    - {name: tcp-broker, port: 9094}
    - {name: http, port: 9644}
{{- $service := .Values.external.service }}
{{- if and .Values.external.enabled (ne $service.type "None") }}
{{- range $id := until (int .Values.replicas) }}
{{- $port := add $.Values.external.basePort $id }}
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
    - name: tcp-external
      port: {{ $port }}
      {{- if eq $service.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
{{- end }}
