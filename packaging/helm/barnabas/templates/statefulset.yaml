{{- include "barnabas.validate" . -}}
{{- include "barnabas.validateUpgrade" . -}}
{{- $name := include "barnabas.name" . -}}
{{- $listeners := include "barnabas.listeners" . | fromJson -}}
{{- $scheme := .Values.tls.enabled | ternary "HTTPS" "HTTP" -}}
{{- range $set := include "barnabas.sets" . | fromYamlArray }}
{{- $own := $set.brokers | ternary $.Values $.Values.dedicatedControllers }}
{{- $secrets := include "barnabas.tlsSecrets" $ | fromYaml }}
{{- if not $set.brokers }}{{ $secrets = pick $secrets "tls" }}{{ end }}
{{- with $ }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $set.name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
  annotations:
    barnabas/security-protocol: {{ include "barnabas.protocol" . }}
    barnabas/volume-size: {{ $set.size }}
    barnabas/storage-class: {{ quote .Values.persistence.storageClass }}
spec:
  replicas: {{ $set.replicas }}
  serviceName: {{ $name }}-nodes
  # Pod 0 cannot become ready until the other voters run. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- toYaml $set.selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- toYaml $set.selector | nindent 8 }}
        barnabas/cluster: {{ $name }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        {{- /* The checksum omits the other nodes' files, so that adding a pod does not restart the existing ones. */}}
        checksum/config: {{ list (include "barnabas.properties" (list . $set 0)) .Values.racks .Values.external.host | toJson | sha256sum }}
        barnabas/tls-migration: {{ quote .Values.tls.migration }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      automountServiceAccountToken: false
      # A Service named kafka or barnabas would otherwise add variables that look like broker configs.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $key := list "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
      {{- with get $own $key | default (get $.Values $key) }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{- toYaml . | nindent 10 }}
        {{- end }}
        podAntiAffinity:
          {{- if eq .Values.spread.nodes "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- toYaml $set.selector | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- toYaml $set.selector | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector:
            matchLabels: {{- toYaml $set.selector | nindent 14 }}
      containers:
        - name: barnabas
          image: {{ include "barnabas.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # This path exists only if the values have the quorum with which the cluster was created. A node therefore cannot
          # start with other voters after `kubectl apply` has skipped the immutable Secret.
          args: [server, /etc/barnabas/config/controllers=$(CONTROLLERS)/node-$(POD_INDEX).properties]
          env:
            - name: POD_INDEX
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: NODE_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: CLUSTER_ID
              valueFrom: {secretKeyRef: {name: {{ $name }}-cluster, key: cluster-id}}
            - name: CONTROLLERS
              valueFrom: {secretKeyRef: {name: {{ $name }}-cluster, key: controllers}}
            {{- if include "barnabas.hasSasl" . }}
            - name: ADMIN_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "barnabas.saslSecret" . | quote }}, key: admin-password}}
            - name: NODE_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "barnabas.saslSecret" . | quote }}, key: node-password}}
            {{- end }}
            {{- with and $set.brokers .Values.console.oidc.existingSecret }}
            - name: OIDC_CLIENT_SECRET
              valueFrom: {secretKeyRef: {name: {{ quote . }}, key: client-secret}}
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.tier.existingSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: metrics, containerPort: 9404}
            {{- range $set.brokers | ternary (concat $listeners.client $listeners.broker $listeners.registry) list | concat $listeners.controller }}
            - {name: {{ .portName }}, containerPort: {{ .port }}}
            {{- end }}
            {{- if $set.brokers }}
            - {name: console, containerPort: 9644}
            {{- end }}
          # The metrics port opens after the node has found its cluster and recovered its logs. A restart would speed up
          # neither, so this probe allows one day.
          startupProbe:
            httpGet: {path: /healthz, port: metrics, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 43200
          livenessProbe:
            httpGet: {path: /healthz, port: metrics, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A restarted node is ready when it has rejoined its ISRs, so the next pod can then stop safely.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          # `kubectl describe pod` then shows the reason for a failed startup.
          terminationMessagePolicy: FallbackToLogsOnError
          {{- /* Without a memory limit, the node would derive its budgets from the memory of the whole machine. */}}
          {{- $resources := deepCopy ($own.resources | default dict) }}
          resources: {{- merge $resources (dict "limits" (pick ($resources.requests | default dict) "memory")) | toYaml | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/barnabas}
            - {name: config, mountPath: "/etc/barnabas/config/controllers={{ include "barnabas.controllers" . }}", readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- range $volume, $secret := $secrets }}{{ if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/barnabas/{{ $volume }}, readOnly: true}
            {{- end }}{{ end }}
            {{- if (.Values.mirrors).existingSecret }}
            - {name: mirrors, mountPath: /etc/barnabas/mirrors, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: config, configMap: {name: {{ $set.name }}}}
        - {name: tmp, emptyDir: {}}
        {{- range $volume, $secret := $secrets }}{{ if $secret }}
        - {name: {{ $volume }}, secret: {secretName: {{ quote $secret }}}}
        {{- end }}{{ end }}
        {{- with (.Values.mirrors).existingSecret }}
        {{- /* The pods must still start after the Secret of a finished migration is deleted. */}}
        - {name: mirrors, secret: {secretName: {{ quote . }}, optional: true}}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $set.size }}
{{- end }}
{{- end }}
