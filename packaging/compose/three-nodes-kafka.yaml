# Adds the port for Kafka clients to three-nodes.yaml. They connect to localhost:9092, with TLS and a login, and then to
# each node at the address that it advertises. For clients in other containers, remove QUIRE_KAFKA_ADVERTISE.
#
#   docker compose -f three-nodes.yaml -f three-nodes-kafka.yaml up --wait
services:
  quire-1:
    environment: { QUIRE_KAFKA: ":9092", QUIRE_KAFKA_ADVERTISE: "localhost:9092" }
    ports: ["127.0.0.1:9092:9092"]
  quire-2:
    environment: { QUIRE_KAFKA: ":9092", QUIRE_KAFKA_ADVERTISE: "localhost:9093" }
    ports: ["127.0.0.1:9093:9092"]
  quire-3:
    environment: { QUIRE_KAFKA: ":9092", QUIRE_KAFKA_ADVERTISE: "localhost:9094" }
    ports: ["127.0.0.1:9094:9092"]
