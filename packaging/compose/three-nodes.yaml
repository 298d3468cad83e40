# A cluster of three brokers with TLS and authentication, published on this machine's loopback address only.
# Compose keeps a secret file's owner and mode, so the files must be readable by all. Their directory stays private.
#
#   quire config secrets secrets && chmod 700 secrets && chmod 644 secrets/*
#   docker compose -f three-nodes.yaml up --wait
#   export QUIRE_ADDR="quire://$(cat secrets/admin-token)@localhost:4600,localhost:4610,localhost:4620?pin=$(cat secrets/pin)"
name: quire-cluster

x-broker: &broker
  image: ${QUIRE_IMAGE:-quire}
  environment:
    QUIRE_JOIN: quire-1:4601,quire-2:4601,quire-3:4601
    QUIRE_SECRET_FILE: /run/secrets/secret
    QUIRE_ADMIN_TOKEN_FILE: /run/secrets/admin-token
    QUIRE_CA_KEYPAIR_FILE: /run/secrets/ca-keypair
  secrets: [secret, admin-token, ca-keypair]
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 1g # a broker's memory budget is 80% of this
  stop_grace_period: 30s
  restart: unless-stopped

services:
  quire-1:
    <<: *broker
    command: [serve, --node=quire-1, --advertise=quire-1]
    ports: ["127.0.0.1:4600:4600", "127.0.0.1:4680:4680"]
    volumes: ["data-1:/data"]
  quire-2:
    <<: *broker
    command: [serve, --node=quire-2, --advertise=quire-2]
    ports: ["127.0.0.1:4610:4600", "127.0.0.1:4690:4680"]
    volumes: ["data-2:/data"]
  quire-3:
    <<: *broker
    command: [serve, --node=quire-3, --advertise=quire-3]
    ports: ["127.0.0.1:4620:4600", "127.0.0.1:4700:4680"]
    volumes: ["data-3:/data"]

volumes:
  data-1:
  data-2:
  data-3:

secrets:
  secret: { file: secrets/secret }
  admin-token: { file: secrets/admin-token }
  ca-keypair: { file: secrets/ca-keypair.pem }
