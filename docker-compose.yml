# Written by votesync, digest a5929486f374419b. Edit it as you like: `votesync up` and `docker compose up` run what it says.
# Nodes vote on the order of the messages; clients send them; the result is shared_data/output.txt.
# More variables of a node: ELECTION_MIN_MS, ELECTION_MAX_MS, HEARTBEAT_MS, TURN_TIMEOUT_MS, ACK_TIMEOUT_MS, DEMO_ROUNDS,
# ROUNDS_IN_FLIGHT, ROUND_MESSAGES, WRITER_TURNS, QUEUE_MESSAGES, SEGMENT_BYTES, CHECKPOINT_BYTES, FAULTS, SEED.
# More variables of a client: RATE (WATCH_RATE applies only until `votesync wait`), SESSION, TEXT, TIMEOUT, ANSWER_TIMEOUT.

# The settings that `votesync up --option` starts from when it rewrites this file; `votesync generate` starts from the
# defaults. To change the cluster by hand, edit the services and their environments below, not this section.
x-votesync:
  cluster: "votesync"
  nodes: 5
  clients: null
  messages: 50
  in_flight: 1
  base_image: "python:3.15-slim"
  publish: null
  standalone: true
  pinned: true
  writer: "turns"
  logs: "text"
  round_window_ms: 200.0
  election_min_ms: 400.0
  election_max_ms: 800.0
  heartbeat_ms: 80.0
  demo_rounds: true

# The log of a node holds its votes, which `votesync tail` and `votesync verify` read; with LOGS=text they are in votes.log in
# its data directory. Docker deletes the oldest file when the last one is full.
x-logging: &logging
  driver: json-file
  options:
    max-size: "100m"
    max-file: "5"

# Every service has the same build, but a tag of its own, because parallel builds of one tag can fail.
x-build: &build
  context: .
  args:
    BASE_IMAGE: "${VOTESYNC_BASE_IMAGE:-python:3.15-slim}"

x-service: &service
  build: *build
  image: "votesync-node:standalone-${COMPOSE_PROJECT_NAME:-votesync}"
  pull_policy: never
  # The image's entry point needs these capabilities and /setup/project to give the data directories to the owner of
  # this project. It then runs the command as that user, without either.
  cap_add: [CHOWN, DAC_OVERRIDE, SETGID, SETUID]
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true", "label=disable"]  # the latter for SELinux, which would deny the mounts
  tmpfs: [/tmp]
  pids_limit: 128
  mem_limit: 512m
  stop_grace_period: 5s
  logging: *logging

x-node: &node
  <<: *service
  command: ["python", "-m", "node_runtime", "node"]
  healthcheck:
    test: ["CMD", "python", "-m", "node_runtime", "ctl", "health"]
    # A check costs about 0.1 s of processor time, so each node of a large cluster is checked less often.
    interval: 5s
    timeout: 5s
    start_period: 60s
    retries: 3

x-node-environment: &node-environment
  CLUSTER: "votesync"
  BIND: "0.0.0.0"
  PEERS: "0=cluster_sync_1:6000,1=cluster_sync_2:6001,2=cluster_sync_3:6002,3=cluster_sync_4:6003,4=cluster_sync_5:6004"
  SHARED_DIR: "/shared"
  DATA_DIR: "/data"
  WRITER: "turns"
  FAULTS: "1"
  OPEN_READS: "1"
  LOGS: "text"
  ROUND_WINDOW_MS: "200"
  DEMO_ROUNDS: "True"

x-client: &client
  <<: *service
  command: ["python", "-m", "node_runtime", "client"]
  volumes: ["./shared_data:/shared", ".:/setup/project"]

x-client-environment: &client-environment
  CLUSTER: "votesync"
  NODES: "0=cluster_sync_1:5000,1=cluster_sync_2:5001,2=cluster_sync_3:5002,3=cluster_sync_4:5003,4=cluster_sync_5:5004"
  CLIENTS: "5"
  MESSAGES: "50"
  IN_FLIGHT: "1"
  WATCH_RATE: "1"
  SHARED_DIR: "/shared"
  LOGS: "text"

services:
  cluster_sync_1:
    <<: *node
    environment:
      <<: *node-environment
      ID: "0"
      PORT: "5000"
      CLUSTER_PORT: "6000"
    volumes: ["./shared_data:/shared", "./.votesync/data/cluster_sync_1:/data", ".:/setup/project"]

  cluster_sync_2:
    <<: *node
    image: "votesync-node:standalone-${COMPOSE_PROJECT_NAME:-votesync}.cluster_sync_2"
    environment:
      <<: *node-environment
      ID: "1"
      PORT: "5001"
      CLUSTER_PORT: "6001"
    volumes: ["./shared_data:/shared", "./.votesync/data/cluster_sync_2:/data", ".:/setup/project"]

  cluster_sync_3:
    <<: *node
    image: "votesync-node:standalone-${COMPOSE_PROJECT_NAME:-votesync}.cluster_sync_3"
    environment:
      <<: *node-environment
      ID: "2"
      PORT: "5002"
      CLUSTER_PORT: "6002"
    volumes: ["./shared_data:/shared", "./.votesync/data/cluster_sync_3:/data", ".:/setup/project"]

  cluster_sync_4:
    <<: *node
    image: "votesync-node:standalone-${COMPOSE_PROJECT_NAME:-votesync}.cluster_sync_4"
    environment:
      <<: *node-environment
      ID: "3"
      PORT: "5003"
      CLUSTER_PORT: "6003"
    volumes: ["./shared_data:/shared", "./.votesync/data/cluster_sync_4:/data", ".:/setup/project"]

  cluster_sync_5:
    <<: *node
    image: "votesync-node:standalone-${COMPOSE_PROJECT_NAME:-votesync}.cluster_sync_5"
    environment:
      <<: *node-environment
      ID: "4"
      PORT: "5004"
      CLUSTER_PORT: "6004"
    volumes: ["./shared_data:/shared", "./.votesync/data/cluster_sync_5:/data", ".:/setup/project"]

  client_1:
    <<: *client
    image: "votesync-node:standalone-${COMPOSE_PROJECT_NAME:-votesync}.client_1"
    environment:
      <<: *client-environment
      ID: "0"
    depends_on:
      cluster_sync_1: {condition: service_healthy}

  client_2:
    <<: *client
    image: "votesync-node:standalone-${COMPOSE_PROJECT_NAME:-votesync}.client_2"
    environment:
      <<: *client-environment
      ID: "1"
    depends_on:
      cluster_sync_2: {condition: service_healthy}

  client_3:
    <<: *client
    image: "votesync-node:standalone-${COMPOSE_PROJECT_NAME:-votesync}.client_3"
    environment:
      <<: *client-environment
      ID: "2"
    depends_on:
      cluster_sync_3: {condition: service_healthy}

  client_4:
    <<: *client
    image: "votesync-node:standalone-${COMPOSE_PROJECT_NAME:-votesync}.client_4"
    environment:
      <<: *client-environment
      ID: "3"
    depends_on:
      cluster_sync_4: {condition: service_healthy}

  client_5:
    <<: *client
    image: "votesync-node:standalone-${COMPOSE_PROJECT_NAME:-votesync}.client_5"
    environment:
      <<: *client-environment
      ID: "4"
    depends_on:
      cluster_sync_5: {condition: service_healthy}
