# One broker with TLS and authentication, published on this machine's loopback address only.
#
#   docker compose -f one-node.yaml up --wait
#   docker compose -f one-node.yaml exec quire quire --addr @/data/admin-url topic create orders
name: quire

services:
  quire:
    image: ${QUIRE_IMAGE:-quire}
    # localhost makes the administrator's URL work both in the container and on this machine.
    command: [serve, --node=quire, --advertise=localhost, --http-host=quire]
    ports: ["127.0.0.1:4600:4600", "127.0.0.1:4680:4680"]
    volumes: ["data:/data"]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 1g # the broker's memory budget is 80% of this
    stop_grace_period: 30s
    restart: unless-stopped

volumes:
  data:
