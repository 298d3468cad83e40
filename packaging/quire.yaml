# Configuration of `quire serve`, read with --config. Each line is also a flag
# (--data) and a variable of the environment (QUIRE_DATA); flags win over
# variables, variables over this file. A key that is not known is an error.
# A setting with several values takes commas or a YAML list.

# Directory of the data. One broker at a time uses it.
data: /var/lib/quire

# Address of the native port, and of the HTTP port for programs in any language, health and
# metrics (off for none). On others than loopback clients speak TLS and say who they are; the URL of
# the first administrator is in the file admin-url in the data directory then.
listen: 127.0.0.1:4600
http: 127.0.0.1:4680

# Address of the port for Redis clients. Without it there is none.
# Keys that begin alike can be those of other topics: a cache has strings, a log with a key index
# has streams.
# redis: 127.0.0.1:6379
# redis-topics: session:=sessions,order:=orders
# Where others reach this broker, HOST or HOST:PORT, if that is not where it listens.
# advertise: quire-1.example.com

# Further names under which HTTP clients reach this broker, and the origins of web pages that may
# use it. Addresses and localhost are known, and pages of other origins are refused.
# http-host: quire-1.example.com,.quire.svc
# http-cors: https://console.example.com

# Name of this node in logs and answers; the host's name if it is left out. In a
# cluster no other node has it.
# node: quire-1

# To run a cluster, give all nodes the same secret (`openssl rand -hex 32` makes a good
# one) and the same `join` list with the peer addresses of three or five of them. When all
# listed nodes are up and empty, the first one founds the cluster. A node that has lost its
# disk rejoins with the same settings. The unit quire.service finds the secret in
# /etc/quire/secret by itself.
# secret-file: /etc/quire/secret
# peer: 0.0.0.0:4601
# join: [quire-1:4601, quire-2:4601, quire-3:4601]

# How many listed nodes are enough to found the cluster, at least a majority. The default,
# all of them, is the safest: a node that does not respond may have the data.
# found-with: 3

# Copies are spread over the values of the attribute zone. A topic can demand a minimum
# number of zones (spread-min).
# attr: zone=a

# Logins through an OpenID Connect provider. The token file and the CA file are for a provider
# that rejects anonymous discovery or has a private CA, such as a Kubernetes API server.
# oidc-issuer: https://login.example.com
# oidc-audience: quire
# oidc-claim: sub
# oidc-assume-email-verified: false
# oidc-token-file: /etc/quire/oidc-token
# oidc-ca-file: /etc/quire/oidc-ca.pem

# text or json; debug, info, warn or error.
log-format: json
log-level: info
