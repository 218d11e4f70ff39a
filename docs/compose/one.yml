# One node: docker compose -f docs/compose/one.yml up --wait
#
#                     Kafka            schema registry          console
#   from the host     127.0.0.1:9092   http://127.0.0.1:8081    http://127.0.0.1:9644
#   from containers   helix:29092      http://helix:8081
name: helix

services:
  helix:
    build: {context: ../.., dockerfile: Containerfile}
    environment:
      # Clients are told the address of the listener that they have used.
      HELIX_LISTENERS: CONTAINERS://0.0.0.0:29092,HOST://0.0.0.0:9092
      HELIX_ADVERTISED_LISTENERS: CONTAINERS://helix:29092,HOST://127.0.0.1:9092
      HELIX_LISTENER_SECURITY_PROTOCOL_MAP: CONTAINERS:PLAINTEXT,HOST:PLAINTEXT
      HELIX_REGISTRY_LISTEN: 0.0.0.0:8081
      # While this file exists, a blank data volume founds no new cluster. `down --volumes` deletes both.
      HELIX_CLUSTER_ID_FILE: /id/cluster-id
    # Nothing needs a login, so other machines stay out.
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8081:8081", "127.0.0.1:9644:9644"]
    volumes: ["data:/data", "id:/id"]
    read_only: true
    stop_grace_period: 1m

volumes:
  data:
  id:
