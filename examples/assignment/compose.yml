# Five nodes vote on who writes to shared_data/output.txt, and each has a client that sends it messages.

x-service: &service  # what all services have in common
  build:
    context: .
    args:
      BASE_IMAGE: "${VOTESYNC_BASE_IMAGE:-python:3.15-slim}"
  volumes:
    - ./shared_data:/shared
    - .:/project:ro  # only shows who owns this folder; see the Dockerfile
  security_opt: ["label=disable"]  # SELinux would deny these mounts
  userns_mode: host  # with userns-remap, no user of a container could write to shared_data
  init: true  # lets Ctrl-C stop a container at once

x-node: &node
  <<: *service
  command: ["python3", "node.py"]

x-node-environment: &node-environment
  BIND: "0.0.0.0"
  PORT: "5000"  # for its client
  CLUSTER_PORT: "6000"  # for the other nodes
  PEERS: "0=cluster_sync_1:6000,1=cluster_sync_2:6000,2=cluster_sync_3:6000,3=cluster_sync_4:6000,4=cluster_sync_5:6000"
  SHARED_DIR: /shared

x-client: &client
  <<: *service
  command: ["python3", "client.py"]
  x-votesync: {role: client}  # lets `votesync up` start it; Compose ignores this line

services:
  cluster_sync_1:
    <<: *node
    environment: {<<: *node-environment, ID: "0"}
  cluster_sync_2:
    <<: *node
    environment: {<<: *node-environment, ID: "1"}
  cluster_sync_3:
    <<: *node
    environment: {<<: *node-environment, ID: "2"}
  cluster_sync_4:
    <<: *node
    environment: {<<: *node-environment, ID: "3"}
  cluster_sync_5:
    <<: *node
    environment: {<<: *node-environment, ID: "4"}

  client_1:
    <<: *client
    environment: {ID: "0", NODE: "cluster_sync_1:5000", SHARED_DIR: /shared}
  client_2:
    <<: *client
    environment: {ID: "1", NODE: "cluster_sync_2:5000", SHARED_DIR: /shared}
  client_3:
    <<: *client
    environment: {ID: "2", NODE: "cluster_sync_3:5000", SHARED_DIR: /shared}
  client_4:
    <<: *client
    environment: {ID: "3", NODE: "cluster_sync_4:5000", SHARED_DIR: /shared}
  client_5:
    <<: *client
    environment: {ID: "4", NODE: "cluster_sync_5:5000", SHARED_DIR: /shared}
