# Adds the port for Kafka clients to one-node.yaml. They connect to localhost:9092, with TLS and a login.
#
#   docker compose -f one-node.yaml -f one-node-kafka.yaml up --wait
services:
  quire:
    # For clients in other containers, advertise quire:9092 instead.
    environment: { QUIRE_KAFKA: ":9092", QUIRE_KAFKA_ADVERTISE: "localhost:9092" }
    ports: ["127.0.0.1:9092:9092"]
