# Three nodes on one machine. See docs/operations/install.md.
name: anabranch

x-environment: &environment
  ANABRANCH_SERVER_DATA_DIR: /var/lib/anabranch/data
  ANABRANCH_SERVER_LISTEN: 0.0.0.0:4567
  ANABRANCH_SERVER_CLUSTER_PEER_LISTEN: 0.0.0.0:4569
  ANABRANCH_SERVER_CLUSTER_NODES: node-1:4569,node-2:4569,node-3:4569
  ANABRANCH_SECRET: ${CLUSTER_SECRET:?set it to the output of openssl rand -hex 32}
  ANABRANCH_SERVER_ACCESS_KEY: admin
  ANABRANCH_SERVER_SECRET_KEY: &secret-key ${ADMIN_SECRET_KEY:?set it to the output of openssl rand -hex 32}
  # For the health check and `docker compose exec`.
  AWS_ACCESS_KEY_ID: admin
  AWS_SECRET_ACCESS_KEY: *secret-key

x-node: &node
  image: ${IMAGE:-anabranch:0.8.0}
  # No image is published: build it first.
  pull_policy: never
  environment: *environment
  restart: unless-stopped
  stop_grace_period: 40s
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  mem_limit: 1g
  ulimits:
    # An engine without privileges starts no container above its own limit, which `ulimit -Hn` shows.
    nofile: ${OPEN_FILES:-32768}
  healthcheck:
    test: [CMD, anabranch, health]
    interval: 5s
    start_period: 2m

# Each node finds its entry in the list by its host name.
services:
  node-1:
    <<: *node
    hostname: node-1
    ports: ["127.0.0.1:${NODE_1_PORT:-4567}:4567"]
    volumes: ["node-1:/var/lib/anabranch"]
  node-2:
    <<: *node
    hostname: node-2
    ports: ["127.0.0.1:${NODE_2_PORT:-4577}:4567"]
    volumes: ["node-2:/var/lib/anabranch"]
  node-3:
    <<: *node
    hostname: node-3
    ports: ["127.0.0.1:${NODE_3_PORT:-4587}:4567"]
    volumes: ["node-3:/var/lib/anabranch"]

volumes:
  node-1:
  node-2:
  node-3:
