# A standby that follows a cluster's bucket; see docs/operate/standby.md. It fills the volume of one-node.yaml, which runs the
# broker after the promotion.
#
#   export QUIRE_SOURCE=s3://logs/east-1 QUIRE_BACKUP_KEY=… AWS_ACCESS_KEY_ID=… AWS_SECRET_ACCESS_KEY=…
#   docker compose -f standby.yaml up --detach
#   docker compose -f standby.yaml exec standby quire standby status --data=/data
#
#   docker compose -f standby.yaml down
#   docker compose -f standby.yaml run --rm standby standby promote --data=/data
#   docker compose -f one-node.yaml up --wait
name: quire

services:
  standby:
    image: ${QUIRE_IMAGE:-quire}
    command: [standby, follow, "${QUIRE_SOURCE:?set it to the bucket of the primary}", --data=/data, "--http=:4680"]
    environment: [QUIRE_BACKUP_KEY, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL]
    ports: ["127.0.0.1:4680:4680"]
    volumes: ["data:/data"]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 1g
    stop_grace_period: 30s
    restart: unless-stopped

volumes:
  data:
