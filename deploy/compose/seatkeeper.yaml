# The configuration that all three nodes share. Per-node settings are in compose.yaml.
cluster_name: seatkeeper
data_dir: /var/lib/seatkeeper
api:
  bind: 0.0.0.0:7800
raft:
  bind: 0.0.0.0:7801
gossip:
  bind: 0.0.0.0:7802
bootstrap_expect: 3
join: [node-1:7802, node-2:7802, node-3:7802]
tls:
  cert: /run/secrets/node.pem
  key: /run/secrets/node-key.pem
  ca: /run/secrets/ca.pem
log:
  format: json
