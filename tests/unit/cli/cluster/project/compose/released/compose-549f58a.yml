# Written by votesync, digest 7fd10d3788947174. Edit it as you like: `votesync up` and `docker compose up` run what it says.
# Nodes vote on the order of the messages; clients send them; the result is shared_data/output.txt.
# More variables of a node: ELECTION_MIN_MS, ELECTION_MAX_MS, HEARTBEAT_MS, TURN_TIMEOUT_MS, ACK_TIMEOUT_MS,
# ROUNDS_IN_FLIGHT, ROUND_MESSAGES, QUEUE_MESSAGES, SEGMENT_BYTES, FAULTS, SEED. Of a client: SESSION, TEXT, TIMEOUT.

# What `votesync generate` and `votesync up --option` start from when they write this file anew. To change what
# runs by hand, edit the services and the environments below, not this.
x-votesync:
  cluster: "demo"
  nodes: 2
  clients: 1
  messages: 50
  rate: 2.5
  in_flight: 4
  writer: "turns"
  round_window_ms: 10.0
  election_min_ms: 400.0
  election_max_ms: 800.0
  heartbeat_ms: 80.0
  base_image: "python:3.12-slim"
  publish: null
  listen: "0.0.0.0"
  copies: true

x-service: &service
  build:
    context: .votesync/image
    args:
      BASE_IMAGE: "python:3.12-slim"
  image: "votesync-node:latest"
  user: "1000:1000"
  init: true
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: [/tmp]
  pids_limit: 128
  mem_limit: 512m
  stop_grace_period: 5s

x-node: &node
  <<: *service
  command: ["python", "-m", "node_runtime", "node"]
  healthcheck:
    test: ["CMD", "python", "-m", "node_runtime", "ctl", "health"]
    interval: 5s
    timeout: 5s
    start_period: 60s
    retries: 3

x-node-environment: &node-environment
  CLUSTER: "demo"
  BIND: "0.0.0.0"
  PEERS: "0=cluster_sync_1:6000,1=cluster_sync_2:6001"
  DATA_DIR: "/data"
  WRITER: "turns"
  FILE: "copies"
  MARKS_DIR: "/shared/.votesync"
  FAULTS: "1"
  TLS_CA: "/tls/ca.pem"
  TLS_CERT: "/tls/cert.pem"
  TLS_KEY: "/tls/key.pem"
  CLIENT_TOKEN_FILE: "/tls/token"
  ROUND_WINDOW_MS: "10"

x-client: &client
  <<: *service
  command: ["python", "-m", "node_runtime", "client"]
  volumes: ["./shared_data:/shared", "./.votesync/tls/clients:/tls:ro"]

x-client-environment: &client-environment
  CLUSTER: "demo"
  NODES: "0=cluster_sync_1:5000,1=cluster_sync_2:5001"
  MESSAGES: "50"
  RATE: "2.5"
  IN_FLIGHT: "4"
  SHARED_DIR: "/shared"
  TLS_CA: "/tls/ca.pem"
  CLIENT_TOKEN_FILE: "/tls/token"

services:
  cluster_sync_1:
    <<: *node
    environment:
      <<: *node-environment
      ID: "0"
      PORT: "5000"
      CLUSTER_PORT: "6000"
      SHARED_DIR: "/shared/node_0"
    volumes: ["./shared_data:/shared", "./.votesync/data/cluster_sync_1:/data", "./.votesync/tls/node_0:/tls:ro"]
    ports: ["0.0.0.0:5000:5000"]

  cluster_sync_2:
    <<: *node
    environment:
      <<: *node-environment
      ID: "1"
      PORT: "5001"
      CLUSTER_PORT: "6001"
      SHARED_DIR: "/shared/node_1"
    volumes: ["./shared_data:/shared", "./.votesync/data/cluster_sync_2:/data", "./.votesync/tls/node_1:/tls:ro"]
    ports: ["0.0.0.0:5001:5001"]

  client_1:
    <<: *client
    environment:
      <<: *client-environment
      ID: "0"
    depends_on:
      cluster_sync_1: {condition: service_healthy}
