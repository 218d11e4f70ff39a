# Three nodes: docker compose -f docs/compose/three.yml up --wait
#
#   node N            Kafka            schema registry          console
#   from the host     127.0.0.1:909N   http://127.0.0.1:808N    http://127.0.0.1:964N
#   from containers   helix-N:29092    http://helix-N:8081
#
# Nothing needs a login, so the ports are closed to other machines.
name: helix-cluster

x-node: &node
  build: {context: ../.., dockerfile: Containerfile}
  read_only: true
  stop_grace_period: 1m

x-environment: &environment
  HELIX_PEERS: 1@helix-1:19092,2@helix-2:19092,3@helix-3:19092
  HELIX_PEER_LISTEN: 0.0.0.0:19092
  # Clients are told the addresses of the listener that they have used.
  HELIX_LISTENERS: CONTAINERS://0.0.0.0:29092,HOST://0.0.0.0:9092
  HELIX_LISTENER_SECURITY_PROTOCOL_MAP: CONTAINERS:PLAINTEXT,HOST:PLAINTEXT
  HELIX_REGISTRY_LISTEN: 0.0.0.0:8081
  # While this file exists, blank data volumes found no new cluster. `down --volumes` deletes both.
  HELIX_CLUSTER_ID_FILE: /id/cluster-id
  # For commands within a container.
  HELIX_BOOTSTRAP: 127.0.0.1:29092

services:
  helix-1:
    <<: *node
    environment:
      <<: *environment
      HELIX_NODE_ID: 1
      HELIX_ADVERTISED_LISTENERS: CONTAINERS://helix-1:29092,HOST://127.0.0.1:9091
    ports: ["127.0.0.1:9091:9092", "127.0.0.1:8081:8081", "127.0.0.1:9641:9644"]
    volumes: ["data-1:/data", "id-1:/id"]
  helix-2:
    <<: *node
    environment:
      <<: *environment
      HELIX_NODE_ID: 2
      HELIX_ADVERTISED_LISTENERS: CONTAINERS://helix-2:29092,HOST://127.0.0.1:9092
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8082:8081", "127.0.0.1:9642:9644"]
    volumes: ["data-2:/data", "id-2:/id"]
  helix-3:
    <<: *node
    environment:
      <<: *environment
      HELIX_NODE_ID: 3
      HELIX_ADVERTISED_LISTENERS: CONTAINERS://helix-3:29092,HOST://127.0.0.1:9093
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:8083:8081", "127.0.0.1:9643:9644"]
    volumes: ["data-3:/data", "id-3:/id"]

volumes:
  data-1:
  data-2:
  data-3:
  id-1:
  id-2:
  id-3:
