# Adds the ports for Kafka clients to one-node.yaml. Clients on this machine connect to localhost:9092, and those in other
# containers to quire:9092, all with TLS and a login.
#
#   docker compose -f one-node.yaml -f one-node-kafka.yaml up --wait
services:
  quire:
    environment:
      QUIRE_KAFKA: ":9092"
      QUIRE_KAFKA_ADVERTISE: quire
      QUIRE_KAFKA_EXTERNAL: ":9093"
      QUIRE_KAFKA_EXTERNAL_ADVERTISE: "localhost:9092"
    ports: ["127.0.0.1:9092:9093"]
