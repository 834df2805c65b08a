# Three nodes in containers on one host: a whole cluster, but not one that outlives its
# host; for that, run one node on each of three hosts (deb, rpm, or the Helm chart).
# docs/install.md, "One host: containers with compose", makes the files in secrets/.
name: seatkeeper

x-node: &node
  image: seatkeeper:${SEATKEEPER_VERSION:?set it in .env to the version of the image}
  command: [server, --config, /etc/seatkeeper/seatkeeper.yaml]
  # A node ends itself when its disk or its log cannot be trusted. on-failure would leave all
  # nodes down after a restart of Docker, which stops them in order.
  restart: unless-stopped
  # A stop hands leadership on and answers what is in flight; that takes up to nine seconds.
  stop_grace_period: 20s
  healthcheck:
    test: [CMD, /usr/bin/seatkeeper, health, --config, /etc/seatkeeper/seatkeeper.yaml]
    interval: 10s
    timeout: 5s
    retries: 3
    start_period: 60s
    start_interval: 1s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Each connection is a file.
  ulimits:
    nofile: 65536
  configs:
    - source: seatkeeper
      target: /etc/seatkeeper/seatkeeper.yaml

services:
  node-1:
    <<: *node
    hostname: node-1
    environment:
      SEATKEEPER_NAME: node-1
      SEATKEEPER_API_ADVERTISE: ${SEATKEEPER_HOST:?set it in .env to the name by which clients reach this host}:7800
      SEATKEEPER_RAFT_ADVERTISE: node-1:7801
      SEATKEEPER_GOSSIP_ADVERTISE: node-1:7802
      SEATKEEPER_GOSSIP_KEY_FILE: /run/secrets/gossip.key
      SEATKEEPER_TRUSTED_KEYS: ${SEATKEEPER_TRUSTED_KEYS:-}
    ports: ["7800:7800"]
    volumes: ["node-1:/var/lib/seatkeeper"]
    secrets:
      - gossip.key
      - ca.pem
      - source: node-1.pem
        target: node.pem
      - source: node-1-key.pem
        target: node-key.pem

  node-2:
    <<: *node
    hostname: node-2
    environment:
      SEATKEEPER_NAME: node-2
      SEATKEEPER_API_ADVERTISE: ${SEATKEEPER_HOST:?set it in .env to the name by which clients reach this host}:7810
      SEATKEEPER_RAFT_ADVERTISE: node-2:7801
      SEATKEEPER_GOSSIP_ADVERTISE: node-2:7802
      SEATKEEPER_GOSSIP_KEY_FILE: /run/secrets/gossip.key
      SEATKEEPER_TRUSTED_KEYS: ${SEATKEEPER_TRUSTED_KEYS:-}
    ports: ["7810:7800"]
    volumes: ["node-2:/var/lib/seatkeeper"]
    secrets:
      - gossip.key
      - ca.pem
      - source: node-2.pem
        target: node.pem
      - source: node-2-key.pem
        target: node-key.pem

  node-3:
    <<: *node
    hostname: node-3
    environment:
      SEATKEEPER_NAME: node-3
      SEATKEEPER_API_ADVERTISE: ${SEATKEEPER_HOST:?set it in .env to the name by which clients reach this host}:7820
      SEATKEEPER_RAFT_ADVERTISE: node-3:7801
      SEATKEEPER_GOSSIP_ADVERTISE: node-3:7802
      SEATKEEPER_GOSSIP_KEY_FILE: /run/secrets/gossip.key
      SEATKEEPER_TRUSTED_KEYS: ${SEATKEEPER_TRUSTED_KEYS:-}
    ports: ["7820:7800"]
    volumes: ["node-3:/var/lib/seatkeeper"]
    secrets:
      - gossip.key
      - ca.pem
      - source: node-3.pem
        target: node.pem
      - source: node-3-key.pem
        target: node-key.pem

volumes:
  node-1:
  node-2:
  node-3:

configs:
  seatkeeper:
    file: ./seatkeeper.yaml

# Files that only uid 65532, which the image runs as, has to read.
secrets:
  gossip.key: {file: ./secrets/gossip.key}
  ca.pem: {file: ./secrets/ca.pem}
  node-1.pem: {file: ./secrets/node-1.pem}
  node-1-key.pem: {file: ./secrets/node-1-key.pem}
  node-2.pem: {file: ./secrets/node-2.pem}
  node-2-key.pem: {file: ./secrets/node-2-key.pem}
  node-3.pem: {file: ./secrets/node-3.pem}
  node-3-key.pem: {file: ./secrets/node-3-key.pem}
