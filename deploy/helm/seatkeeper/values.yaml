# The defaults create a secure three-node cluster with TLS, access tokens and encrypted gossip.
# They need two Secrets. To create them, follow docs/deploy/containers.md#kubernetes.

image:
  repository: seatkeeper
  # Defaults to the chart's appVersion. The tag "latest" is not allowed, because nodes must be
  # upgraded deliberately and one at a time.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Use 3 or 5 nodes, or 1 for a trial. The number must be odd, because a fourth node enlarges the
# quorum without tolerating more failures. Lowering it causes outages unless you first retire the
# surplus pods: see docs/deploy/containers.md#shrink-a-cluster-on-kubernetes.
nodes: 3

# Nodes with different cluster names never join each other. Defaults to the release's name.
clusterName: ""
clusterDomain: cluster.local
# Use "::" if pods have only IPv6 addresses.
bindAddress: 0.0.0.0

# The public keys of the vendors whose license files the cluster accepts, in addition to those
# that "seatkeeper license trust" stores in the cluster.
trustedKeys: []

gossip:
  # The Secret whose entry "gossip.key" holds the gossip key (32 bytes in base64). During a rotation,
  # list one key per line. Nodes encrypt with the first key. Defaults to RELEASE-gossip.
  existingSecret: ""

tls:
  enabled: true
  # The Secret with tls.crt, tls.key and ca.crt, in the form that cert-manager creates. The certificate
  # must be valid for *.RELEASE-nodes.NAMESPACE.svc.CLUSTERDOMAIN, RELEASE.NAMESPACE.svc and peerName.
  # Defaults to RELEASE-tls. Nodes load a renewed certificate automatically.
  existingSecret: ""
  # Whether clients must present a certificate: none, optional or required.
  clientCerts: none
  peerName: node.seatkeeper

acl:
  # With insecure: true, set this to false to allow all requests until the first access token is created.
  required: true

# Set this to true to run without TLS or without access tokens. Everyone who reaches a node can then take the cluster over.
insecure: false

# Additional settings for the configuration file, such as limits, snapshots, backups and tracing.
# They override the chart's own settings. "seatkeeper config init -" prints all keys.
# If you put a secret setting here, the chart stores the file in a Secret instead of a ConfigMap.
config: {}

# Single sign-on. Put the other settings in config.oidc.
oidc:
  # The Secret whose entry "client-secret" holds the client secret from the identity provider.
  existingSecret: ""

# Webhook notifications. Put the other settings in config.notify.
notify:
  # The Secret whose entry "url" holds the webhook's URL.
  existingSecret: ""
  # The Secret whose entry "headers" holds additional HTTP headers, one "Name: value" per line.
  headersSecret: ""
  # The format of the body: alertmanager, slack, teams or google-chat. If empty, the default body is sent.
  template: ""

# Additional "env" and "envFrom" entries for the nodes, for example for HTTPS_PROXY.
extraEnv: []
envFrom: []

# These values are merged into the security contexts of the nodes and the gate, which meet the "restricted" Pod
# Security Standard. If your platform assigns the IDs, as OpenShift does, set all three to null.
podSecurityContext:
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
securityContext: {}

# Each node's volume also holds up to 2 GiB of automatic backups, unless you set config.backups.dir
# to another directory or to "off", with the quotes.
storage:
  size: 8Gi
  # If empty, the default storage class is used. Local SSDs are best, because every commit waits for a disk write.
  className: ""

# The memory limit decides how many programs stay connected: about 9,000 with 1Gi, and 100,000 with 8Gi.
# Each connection also needs an open file. A pod cannot set that limit, but a node raises its own to the
# container runtime's hard limit, which is 524,288 or more by default in containerd and CRI-O.
# Raise the CPU request for thousands of waiting programs, or more than 15,000 running ones. See docs/reference/benchmarks.md#sizing.
resources:
  requests:
    cpu: 250m
    memory: 256Mi
  limits:
    memory: 1Gi

# The delay before a pod receives SIGTERM, so that Kubernetes can remove it from the Service endpoints.
# The node then transfers leadership and finishes its requests, which takes up to nine seconds.
preStopSeconds: 3
terminationGracePeriodSeconds: 30
# How long a new pod must be ready before the next one is restarted.
minReadySeconds: 10

service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  enabled: true
  # The clients that may reach the API, as "from" entries of a NetworkPolicy. If empty, all clients may.
  clients: []
  # Additional "egress" rules, for example for a trace collector. By default, nodes can reach only
  # each other and DNS. If this list is empty and SSO or a webhook is configured, they can also reach
  # TCP port 443, the ports of the URLs in "config", and port 9093 for the alertmanager template.
  extraEgress: []

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
  # The Secret whose entry "token" holds an access token with the metrics role.
  tokenSecret: ""
  # The Secret with a client's tls.crt and tls.key. Set it if tls.clientCerts is "required". Otherwise
  # Prometheus uses the nodes' certificate, with which it could impersonate a node.
  certSecret: ""

# The gate delays the scheduling of pods until their seats are booked. See docs/integrate/kubernetes.md.
gate:
  enabled: false
  # A name for the gate. It appears in the IDs of its bookings.
  name: ""
  # The namespaces in which the gate manages pods and Jobs. If empty, it does so in all namespaces.
  namespaces: []
  tenant: default
  # The replicas elect a leader. The others are on standby, and take over if the leader fails.
  replicas: 1
  # Where the user and the project that the policy evaluates come from: pod, namespace or service-account.
  userFrom: pod
  projectFrom: pod
  # Whether the gate may watch and patch Jobs. If false, it books seats pod by pod.
  wholeJobs: true
  # Whether to create a ClusterRole for reading the priority of suspended Jobs, even though namespaces is set.
  priorityClasses: false
  # If set, such as to 15m, the gate evicts a pod that has not started this long after it got its seats.
  startTimeout: ""
  # The scheduling gates of other controllers that the gate does not wait for. Requires startTimeout.
  beforeGates: []
  # The Secret whose entry "token" holds an access token with the scheduler role.
  tokenSecret: ""
  # The Secret with tls.crt and tls.key. Set it if clients must present a certificate.
  certSecret: ""
  resources:
    requests:
      cpu: 50m
      memory: 64Mi
    limits:
      memory: 256Mi

serviceAccount:
  annotations: {}
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
# If set, these constraints replace the default ones, which spread the nodes across hosts and zones.
topologySpreadConstraints: []
extraVolumes: []
extraVolumeMounts: []
