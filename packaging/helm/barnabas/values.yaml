# The guide for these values is docs/operate/kubernetes.md in the Barnabas repository.

# The number of pods. Pod N is the broker with node.id=N.
replicas: 3
# The number of voters of the metadata quorum. By default, they are the first brokers. It cannot change later.
controllers: 3
dedicatedControllers:
  # Runs the voters in their own StatefulSet, with node IDs from 1000. It cannot change later.
  enabled: false
  # The size of each controller's volume. An upgrade alone cannot change it.
  size: 5Gi
  resources:
    requests:
      cpu: 100m
      memory: 1Gi
  # The defaults are the values of the brokers.
  nodeSelector: {}
  tolerations: []
# The brokers that have no replicas left. Lowering `replicas` is rejected unless every removed broker is listed.
drainedBrokers: []

image:
  # Prefix the name with the registry that you pushed the image to.
  repository: barnabas
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # The names of Secrets with registry credentials.
  pullSecrets: []

# Broker configs for all nodes, such as `log.retention.hours: 72`. A change restarts the pods one at a time.
config: {}

# A Job applies these lists after each installation and upgrade. docs/operate/apply.md describes their entries.
topics: []
# Each user has a name and a passwordSecret: {name: SECRET, key: ENTRY}.
users: []
acls: []
quotas: []
policies: []
apply:
  # Deletes the other ACLs of the principals that the lists name, and the other policies unless that list is empty.
  prune: false
  # Allows config changes that delete records, such as a lower retention.
  allowDataLoss: false
  # Sets only the passwords of new users.
  keepPasswords: false
  # The Job fails after this time, which includes waiting for the brokers. Helm's --timeout must be longer.
  timeoutSeconds: 280
  podAnnotations: {}
  resources:
    requests:
      cpu: 50m
      memory: 64Mi

# The default is a random ID, which is kept in a Secret. Set it if you deploy with `helm template` or Argo CD.
clusterId: ""

# Each pod's volume. An upgrade alone cannot change these values.
persistence:
  size: 20Gi
  # The default is the default storage class of the Kubernetes cluster.
  storageClass: ""

# Tiered storage keeps old records in an object store. See docs/operate/tiered-storage.md.
tier:
  # s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. An empty value turns tiered storage off.
  url: ""
  # The URL of an S3-compatible server, such as http://minio:9000.
  endpoint: ""
  # The region of an S3 bucket.
  region: ""
  # A Secret whose entries become environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  # For a workload identity, set serviceAccountName instead. On AKS, also set the pod label
  # azure.workload.identity/use: "true" in podLabels.
  existingSecret: ""

# See docs/develop/schema-registry.md.
schemaRegistry:
  # Serves the schema registry on port 8081 of the bootstrap Service, with HTTPS if tls.enabled is true.
  enabled: false

# A mirror copies topics from another cluster. See docs/start/migration.md.
mirrors:
  # A Secret with the entry NAME.properties for each mirror, and the files that those name. It is mounted at
  # /etc/barnabas/mirrors. The nodes read changed entries without a restart.
  existingSecret: ""

tls:
  # Encrypts the metrics and all Kafka listeners, including those between the nodes.
  enabled: false
  # The Secret with the certificate. It is required for TLS.
  existingSecret: ""
  # The Secret's entry with the private key and the certificate chain. The nodes reload it when it is renewed.
  # If this value is empty, the nodes read tls.key and tls.crt instead, but only at startup.
  keystoreKey: tls-combined.pem
  # The Secret's entry with the CA certificate.
  caKey: ca.crt
  # Enables TLS on a running cluster in three upgrades: listen, connect and complete. Keep the last value, because it
  # selects the TLS ports, which are 100 higher than the plaintext ones.
  migration: ""

sasl:
  # Requires SCRAM-SHA-512 authentication on all Kafka listeners, enables ACLs and creates the super user admin.
  # Without it, every pod that reaches the client port has full access.
  enabled: true
  # A Secret with the entries admin-password and node-password. By default, the chart generates one.
  existingSecret: ""
  # Additional super users, such as User:alice.
  superUsers: []

# A listener for clients outside the Kubernetes cluster.
external:
  enabled: false
  # The advertised host: a pattern, or a list with one host per pod. A pattern can contain {id} for the node ID,
  # {nodeIP} for the address of the pod's Kubernetes node, and {podIP} for the address of the pod.
  host: "{nodeIP}"
  # Broker N listens on basePort + N and advertises that port. It is also the port and node port of its Service.
  basePort: 31090
  # If only this listener authenticates, internal clients are super users. This allows that without a NetworkPolicy.
  trustInternalClients: false
  service:
    # The type of each pod's Service: NodePort, LoadBalancer, ClusterIP, or None to create no Service.
    type: NodePort
    # {id} in a value is replaced with the node ID.
    annotations: {}
    loadBalancerSourceRanges: []
  tls:
    # true, false, or inherit to follow tls.enabled.
    enabled: inherit
    # A Secret with a certificate for the external hosts. The default is the certificate of the nodes.
    existingSecret: ""
    # See tls.keystoreKey.
    keystoreKey: tls-combined.pem
    # A Secret with the entry ca.crt. If it is set, clients need a certificate from that CA, and ACLs apply to them.
    clientCaSecret: ""
  sasl:
    # true, false, or inherit to follow sasl.enabled.
    enabled: inherit
    # The default is sasl.enabled.mechanisms in `config`, or SCRAM-SHA-512.
    mechanisms: []

# The web console, which the Service NAME-console serves from every ready broker.
console:
  # The name that the console shows. The default is NAMESPACE/RELEASE.
  clusterName: ""
  tls:
    # Serves HTTPS instead of HTTP.
    enabled: false
    # The default is the certificate of the nodes. A schema registry with HTTPS uses the console's certificate.
    existingSecret: ""
    # See tls.keystoreKey.
    keystoreKey: tls-combined.pem
  ingress:
    enabled: false
    className: ""
    host: ""
    # The Secret with the certificate for the host. The default is the certificate of the ingress controller.
    tlsSecret: ""
    annotations: {}
    # Allows an Ingress on a cluster without authentication. Everyone who passes the Ingress can read all records.
    allowAnonymous: false
  # Single sign-on with OpenID Connect. An empty issuerUrl turns it off.
  oidc:
    issuerUrl: ""
    clientId: ""
    # A Secret with the entry client-secret. A public client needs none.
    existingSecret: ""
    # The default is https://HOST/oidc/callback with the host of the Ingress.
    redirectUrl: ""
    # Empty values select the defaults of the broker.
    scopes: []
    usernameClaim: ""
    # The claim with the groups for Group: ACLs. It also applies to OAUTHBEARER listeners.
    groupsClaim: ""

networkPolicy:
  # Admits only the release's own pods and the following lists of NetworkPolicy peers. An empty list admits nobody.
  enabled: true
  # The client listener and the schema registry. The default is every pod in the namespace.
  clients: [{podSelector: {}}]
  # The external listener.
  external: [{ipBlock: {cidr: 0.0.0.0/0}}, {ipBlock: {cidr: "::/0"}}]
  # The web console on port 9644. Without SASL, these peers can read all records.
  console: []
  # The metrics and the health checks on port 9404.
  metrics: []

# The broker.rack of each pod, in order. By default, it is the zone of the pod's Kubernetes node, which needs
# Kubernetes 1.35, or 1.34 with the feature gate PodTopologyLabelsAdmission. A consumer that sets client.rack reads from a replica
# in that rack.
racks: []

# Whether pods are spread across Kubernetes nodes and zones if possible (preferred), or stay pending otherwise (required).
spread:
  nodes: preferred
  zones: preferred

podDisruptionBudget:
  # Allows the eviction of only one pod at a time.
  enabled: true

podMonitor:
  # Creates a PodMonitor for the Prometheus Operator.
  enabled: false
  interval: 30s
  # The password of the user barnabas-metrics, as {name: SECRET, key: ENTRY}. It is required if a listener authenticates.
  # The chart creates that user with the Describe permission on the cluster.
  passwordSecret: {}
  # The labels that the podMonitorSelector of your Prometheus requires.
  labels: {}

prometheusRule:
  # Creates the alert rules. They cover every cluster that a Prometheus scrapes, so enable them in only one release.
  enabled: false
  # The labels that the ruleSelector of your Prometheus requires.
  labels: {}

dashboard:
  # Creates a ConfigMap for Grafana's dashboard sidecar. One dashboard shows all clusters.
  enabled: false
  labels: {grafana_dashboard: "1"}

# The memory limit defaults to the request, also for dedicated controllers. A node derives its budgets from that limit.
resources:
  requests:
    cpu: 250m
    memory: 2Gi

# A controlled shutdown takes a few seconds. The rest is for the fsync of the logs on a slow volume.
terminationGracePeriodSeconds: 120

# On OpenShift, set runAsUser, runAsGroup and fsGroup to null, because the platform assigns them.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  # Otherwise the kubelet changes the owner of every segment file at each startup.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# The name of the StatefulSet and the prefix of all other names. The default is derived from the release name.
fullnameOverride: ""
clusterDomain: cluster.local

# These values are copied into the pod template.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
nodeAffinity: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
