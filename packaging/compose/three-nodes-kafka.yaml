# Adds the ports for Kafka clients to three-nodes.yaml. Clients on this machine connect to localhost:9092, and those in other
# containers to quire-1:9092, all with TLS and a login.
#
#   docker compose -f three-nodes.yaml -f three-nodes-kafka.yaml up --wait
services:
  quire-1:
    environment: { QUIRE_KAFKA: ":9092", QUIRE_KAFKA_EXTERNAL: ":9093", QUIRE_KAFKA_EXTERNAL_ADVERTISE: "localhost:9092" }
    ports: ["127.0.0.1:9092:9093"]
  quire-2:
    environment: { QUIRE_KAFKA: ":9092", QUIRE_KAFKA_EXTERNAL: ":9093", QUIRE_KAFKA_EXTERNAL_ADVERTISE: "localhost:9093" }
    ports: ["127.0.0.1:9093:9093"]
  quire-3:
    environment: { QUIRE_KAFKA: ":9092", QUIRE_KAFKA_EXTERNAL: ":9093", QUIRE_KAFKA_EXTERNAL_ADVERTISE: "localhost:9094" }
    ports: ["127.0.0.1:9094:9093"]
