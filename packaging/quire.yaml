# Configuration of `quire serve`, read with --config. Each key is also a flag (--data) and an
# environment variable (QUIRE_DATA). Flags override variables, and variables override this file.
# An unknown key is an error. A setting with several values takes commas or a YAML list.
# `quire config show --config FILE` checks the file and prints the resulting settings.

# Data directory. Only one broker can use it at a time.
data: /var/lib/quire

# Addresses of the native port, and of the HTTP port for clients, health checks and metrics ("off"
# disables it). On an address other than loopback, clients must use TLS and authenticate. The first
# administrator's URL is then written to the file admin-url in the data directory.
listen: 127.0.0.1:4600
http: 127.0.0.1:4680

# Address of the port for Redis clients, which is off by default. redis-topics maps key prefixes to
# topics: a cache for strings, a log with a key index for streams.
# redis: 127.0.0.1:6379
# redis-topics: session:=sessions,order:=orders

# Address of the port for Kafka clients, which is off by default. They then connect to each node at
# kafka-advertise, which is needed only if it differs from the host of advertise and this port.
# kafka: 127.0.0.1:9092
# kafka-advertise: quire-1.example.com:9092

# A second port for Kafka clients that reach the nodes under other addresses, as through a port forward.
# kafka-external: 127.0.0.1:9093
# kafka-external-advertise: localhost:19092

# Number of partitions of a topic that is created when a Kafka client first uses it. "off" creates none.
# kafka-auto-create: "off"

# The HOST or HOST:PORT at which clients and other nodes reach this broker, if it differs from the
# listen address.
# advertise: quire-1.example.com

# Additional host names that the HTTP port accepts, besides IP addresses and localhost, and the web
# origins that may use it. Pages from other origins are rejected.
# http-host: quire-1.example.com,.quire.svc
# http-cors: https://console.example.com

# With TLS, the native port also serves the HTTP API, unless this is set.
# separate-http-port: false

# The memory budget, which sizes all caches and buffers. auto is 80% of the container's limit or of
# the machine's memory. Set a size if the broker shares the machine with other programs.
# memory: auto

# Name of this node, unique in its cluster. The default is the host name.
# node: quire-1

# To run a cluster, give all nodes the same secret (`openssl rand -hex 32` makes a good
# one) and the same `join` list with the peer addresses of three or five of them. When all
# listed nodes are up and empty, the first one founds the cluster. A node that has lost its
# disk rejoins with the same settings. The unit quire.service passes /etc/quire/secret to the
# broker, so set secret-file only if you do not use it.
# secret-file: /etc/quire/secret
# peer: 0.0.0.0:4601
# join: [quire-1:4601, quire-2:4601, quire-3:4601]

# How many listed nodes are enough to found the cluster, at least a majority. The default,
# all of them, is the safest: a node that does not respond may have the data.
# found-with: 3

# Replicas are spread over the values of the attribute zone. A topic can require a minimum
# number of zones (spread-min).
# attr: zone=a

# secure requires TLS and authentication on loopback too. insecure disables both on all addresses,
# so that anyone who reaches the broker has full access.
# secure: false
# insecure: false

# Require the permission share, and not only read, to view groups, queues, jobs and dead letters.
# view-needs-share: false

# Credentials that you generate in advance with `quire config secrets DIR`, so that nothing has to be
# read from a node's data directory. They are used only at the cluster's first start.
# admin-token-file: /etc/quire/admin-token
# monitor-token-file: /etc/quire/monitor-token
# backup-token-file: /etc/quire/backup-token
# ca-keypair-file: /etc/quire/ca-keypair.pem

# Your own certificate and key, for clients whose URL does not pin the cluster's CA. The files are
# reloaded when they change. tls-client-ca has the CAs of clients that log in with a certificate.
# tls-cert: /etc/quire/tls.crt
# tls-key: /etc/quire/tls.key
# tls-client-ca: /etc/quire/client-ca.pem

# Audit log, written when clients must authenticate ("off" disables it).
# audit: /var/lib/quire/audit.jsonl

# Logins through an OpenID Connect provider. The token file and the CA file are for a provider
# that rejects anonymous discovery or has a private CA, such as a Kubernetes API server.
# oidc-issuer: https://login.example.com
# oidc-audience: quire
# oidc-claim: sub
# oidc-assume-email-verified: false
# oidc-token-file: /etc/quire/oidc-token
# oidc-ca-file: /etc/quire/oidc-ca.pem

# A bucket for tiered topics and for recovery after the loss of all nodes, the same on every node. The
# credentials file has the format of ~/.aws/credentials. bucket-use-role takes the instance's role instead.
# bucket: s3://logs/quire
# bucket-endpoint: https://store.example.com
# bucket-region: us-east-1
# bucket-credentials-file: /etc/quire/bucket-credentials
# bucket-use-role: false
# bucket-grace: 24h
# bucket-recovery-interval: 1m

# The log format is text or json. The level is debug, info, warn or error; SIGHUP applies a new one.
log-format: json
log-level: info
