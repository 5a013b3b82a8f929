# Written by votesync, digest c1e0b0fc86931d32. Edit it as you like: `votesync up` and `docker compose up` run what it says.
# Nodes vote on the order of the messages; clients send them; the result is shared_data/output.txt.
# More variables of a node: ELECTION_MIN_MS, ELECTION_MAX_MS, HEARTBEAT_MS, TURN_TIMEOUT_MS, ACK_TIMEOUT_MS,
# ROUNDS_IN_FLIGHT, ROUND_MESSAGES, QUEUE_MESSAGES, SEGMENT_BYTES, FAULTS, SEED. Of a client: SESSION, TEXT, TIMEOUT.

# What `votesync generate` and `votesync up --option` start from when they write this file anew. To change what
# runs by hand, edit the services and the environments below, not this.
x-votesync:
  cluster: "demo"
  nodes: 3
  messages: 50
  rate: 0.0
  in_flight: 1
  writer: "turns"
  round_window_ms: 10.0
  election_min_ms: 400.0
  election_max_ms: 800.0
  heartbeat_ms: 80.0
  base_image: "python:3.12-slim"
  publish: null
  faults: false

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
    interval: 1s
    timeout: 2s
    start_period: 5s
    retries: 10

x-node-environment: &node-environment
  CLUSTER: "demo"
  BIND: "0.0.0.0"
  PEERS: "0=cluster_sync_1:6000,1=cluster_sync_2:6001,2=cluster_sync_3:6002"
  SHARED_DIR: "/shared"
  DATA_DIR: "/data"
  WRITER: "turns"
  ROUND_WINDOW_MS: "10"

x-client: &client
  <<: *service
  command: ["python", "-m", "node_runtime", "client"]
  volumes: ["./shared_data:/shared"]

x-client-environment: &client-environment
  CLUSTER: "demo"
  NODES: "0=cluster_sync_1:5000,1=cluster_sync_2:5001,2=cluster_sync_3:5002"
  MESSAGES: "50"
  RATE: "0"
  IN_FLIGHT: "1"
  SHARED_DIR: "/shared"

services:
  cluster_sync_1:
    <<: *node
    environment:
      <<: *node-environment
      ID: "0"
      PORT: "5000"
      CLUSTER_PORT: "6000"
    volumes: ["./shared_data:/shared", "./.votesync/data/cluster_sync_1:/data"]

  cluster_sync_2:
    <<: *node
    environment:
      <<: *node-environment
      ID: "1"
      PORT: "5001"
      CLUSTER_PORT: "6001"
    volumes: ["./shared_data:/shared", "./.votesync/data/cluster_sync_2:/data"]

  cluster_sync_3:
    <<: *node
    environment:
      <<: *node-environment
      ID: "2"
      PORT: "5002"
      CLUSTER_PORT: "6002"
    volumes: ["./shared_data:/shared", "./.votesync/data/cluster_sync_3:/data"]

  client_1:
    <<: *client
    environment:
      <<: *client-environment
      ID: "0"
    depends_on:
      cluster_sync_1: {condition: service_healthy}

  client_2:
    <<: *client
    environment:
      <<: *client-environment
      ID: "1"
    depends_on:
      cluster_sync_2: {condition: service_healthy}

  client_3:
    <<: *client
    environment:
      <<: *client-environment
      ID: "2"
    depends_on:
      cluster_sync_3: {condition: service_healthy}
