# Runs a three-node cluster on one host. The cluster does not survive the loss of that host. For high
# availability, run one node on each of three hosts, with the packages or the Helm chart.
# To create the files in secrets/, follow docs/deploy/containers.md#docker-compose.
name: seatkeeper

x-node: &node
  image: seatkeeper:${SEATKEEPER_VERSION:?set it in .env to the version of the image}
  command: [server, --config, /etc/seatkeeper/seatkeeper.yaml]
  # A node exits if its disk or its log is unreliable, and must then be restarted. "on-failure" is not
  # enough: a Docker restart stops the nodes cleanly, so they would all stay down.
  restart: unless-stopped
  # On a stop, the node transfers leadership and finishes its requests, which takes up to nine seconds.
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
  # Nodes call each other at their advertised API addresses. In a container, the host's name may be unknown or mean loopback.
  extra_hosts: ["${SEATKEEPER_HOST}:host-gateway"]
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

# These files must be readable by uid 65532, which the image runs as. No other user needs them.
secrets:
  gossip.key: {file: ./secrets/gossip.key}
  ca.pem: {file: ./secrets/ca.pem}
  node-1.pem: {file: ./secrets/node-1.pem}
  node-1-key.pem: {file: ./secrets/node-1-key.pem}
  node-2.pem: {file: ./secrets/node-2.pem}
  node-2-key.pem: {file: ./secrets/node-2-key.pem}
  node-3.pem: {file: ./secrets/node-3.pem}
  node-3-key.pem: {file: ./secrets/node-3-key.pem}
