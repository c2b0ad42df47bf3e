{{- /*
The volumes depend on these values and outlive the release, so `helm uninstall` keeps the Secrets too. They are
immutable, so that applying the output of `helm template` again fails instead of replacing the random values.
*/ -}}
{{- $name := print (include "barnabas.name" .) "-cluster" -}}
{{- $stored := lookup "v1" "Secret" .Release.Namespace $name | dig "data" dict -}}
{{- $storedId := get $stored "cluster-id" | b64dec -}}
{{- $storedControllers := get $stored "controllers" | b64dec -}}
{{- $controllers := include "barnabas.controllers" . -}}
{{- $randomId := randBytes 16 | trimSuffix "==" | replace "+" "A" | replace "/" "_" -}}
{{- $id := coalesce .Values.clusterId $storedId $randomId -}}
{{- $fix := printf "Restore the value, or delete the release, its volumes and the Secret %s to create a new cluster." $name -}}
{{- if and $stored (ne $id $storedId) -}}
  {{- fail (printf "clusterId is %s, but the cluster was created with %s. %s" $id $storedId $fix) -}}
{{- else if and $stored (ne $controllers $storedControllers) -}}
  {{- fail (printf "controllers is %s, but the cluster was created with %s. %s" $controllers $storedControllers $fix) -}}
{{- end -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    # Argo CD must fail on this Secret before it gives the nodes another quorum.
    argocd.argoproj.io/sync-wave: "-1"
immutable: true
data:
  cluster-id: {{ b64enc $id }}
  controllers: {{ b64enc $controllers }}
{{- if and (include "barnabas.hasSasl" .) (not .Values.sasl.existingSecret) }}
{{- $passwords := lookup "v1" "Secret" .Release.Namespace (include "barnabas.saslSecret" .) | dig "data" dict }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "barnabas.saslSecret" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
immutable: true
data:
  {{- range list "admin-password" "node-password" }}
  {{ . }}: {{ get $passwords . | default (randAlphaNum 32 | b64enc) }}
  {{- end }}
{{- end }}
