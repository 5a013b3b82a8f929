version: "3.8"
services:
  cluster_sync_1:
    build: .
    command: python3 sync.py
    environment: [NUMERO=0, TOTAL=2, PORTA=8001]
    volumes: ["./shared_data:/app/shared_data"]
  cluster_sync_2:
    build: .
    command: python3 sync.py
    environment: [NUMERO=1, TOTAL=2, PORTA=8002]
    volumes: ["./shared_data:/app/shared_data"]
  client_1:
    build: .
    command: python3 client.py
    environment: [NUMERO=0, SERVIDOR=cluster_sync_1, PORTA=8001]
    depends_on: [cluster_sync_1]
  client_2:
    build: .
    command: python3 client.py
    environment: [NUMERO=1, SERVIDOR=cluster_sync_2, PORTA=8002]
    depends_on: [cluster_sync_2]
