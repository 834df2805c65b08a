# The defaults are those of a safe cluster: TLS, tokens, a gossip key, three nodes. They
# need two Secrets, which docs/install.md, "Kubernetes", makes.

image:
  repository: seatkeeper
  # The chart's appVersion unless given. There is no "latest": nodes of one cluster must
  # be changed one at a time, and knowingly.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# 3 or 5; 1 only for trying. Always odd: a fourth node makes a majority harder to reach.
nodes: 3

# Nodes with different names never join each other; the release's name unless given.
clusterName: ""
clusterDomain: cluster.local
# "::" where pods have IPv6 addresses only.
bindAddress: 0.0.0.0

# Public keys of the vendors whose licence files are accepted.
trustedKeys: []

gossip:
  # Secret with the key "gossip.key": base64 of 32 bytes; while the key is replaced one a
  # line, the first one encrypts. Default: RELEASE-gossip.
  existingSecret: ""

tls:
  enabled: true
  # Secret with tls.crt, tls.key and ca.crt, as cert-manager makes them. The certificate
  # names *.RELEASE-nodes.NAMESPACE.svc.CLUSTERDOMAIN, RELEASE.NAMESPACE.svc and peerName.
  # Default: RELEASE-tls. A renewed one is noticed by itself.
  existingSecret: ""
  # Must clients show a certificate? none, optional, required.
  clientCerts: none
  peerName: node.seatkeeper

acl:
  # Every call needs a token; the first one is made by: seatkeeper acl bootstrap
  required: true

# Has to be true to run without TLS, or without both tokens and client certificates.
insecure: false

# More of the config file ("seatkeeper config init -" explains it), put over what the
# chart makes: limits, snapshots, backups, tracing…
config: {}

storage:
  size: 8Gi
  # The cluster's default class if empty. Local SSDs are best: each commit waits for a disk.
  className: ""

resources:
  requests:
    cpu: 250m
    memory: 256Mi
  limits:
    memory: 1Gi

# Before a pod gets SIGTERM it has so long to vanish from the services' addresses; then
# the node hands leadership on and answers what is in flight, which takes up to nine seconds.
preStopSeconds: 3
terminationGracePeriodSeconds: 30
# How long a new pod must be ready before the next one is restarted.
minReadySeconds: 10

service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  enabled: true
  # Who may reach the API: entries of "from"; empty: everybody.
  clients: []
  # More of "egress", for a collector of traces for example. Nodes reach each other and DNS.
  extraEgress: []

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
  # Secret with a viewer's token under the key "token".
  tokenSecret: ""
  # Secret with a client's tls.crt and tls.key, for tls.clientCerts: required. Better give one:
  # the default is that of the nodes, with which Prometheus could pass for a node.
  certSecret: ""

# Holds pods back until their seats are booked: docs/schedulers.md, "Kubernetes".
gate:
  enabled: false
  # Of this Kubernetes cluster; no other one that uses the tenant may have it.
  name: ""
  # Where the gate may list, watch and patch pods; empty: everywhere.
  namespaces: []
  tenant: default
  # Secret with an operator's token under the key "token".
  tokenSecret: ""
  # Secret with tls.crt and tls.key, if clients must show a certificate.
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
# What replaces the rule that nodes spread over hosts.
topologySpreadConstraints: []
extraVolumes: []
extraVolumeMounts: []
