# A starting point for production, with which `barnabas doctor --production` passes. It needs three zones and the Secret
# barnabas-tls. See docs/operate/kubernetes.md in the Barnabas repository.
tls:
  enabled: true
  existingSecret: barnabas-tls
console:
  tls:
    enabled: true
spread:
  nodes: required
  zones: required
persistence:
  size: 200Gi
resources:
  requests:
    cpu: "2"
    memory: 8Gi
