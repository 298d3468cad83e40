# docs/operate/kubernetes.md explains installation and operation. values.schema.json rejects unknown keys.

# Number of brokers. Run 3 or more; 1 has no redundancy. Drain and remove brokers before you lower it.
replicas: 3

image:
  repository: quire
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets with credentials for the registry.
  pullSecrets: []

# The Secret with the files of `quire config secrets`. The default is the name of the StatefulSet.
# The chart does not generate it, because a generated value would change whenever the chart is
# rendered without access to the cluster.
existingSecret: ""

# The prefix of all object names. The default is the release's name, with "-quire" added if it lacks "quire".
fullnameOverride: ""
clusterDomain: cluster.local

# Further keys of quire.yaml (docs/reference/settings.md). A change restarts the brokers one at a time.
# docs/operate/kubernetes.md lists the keys that the chart reserves.
settings:
  log-format: json

# A broker's memory budget is 80% of limits.memory, which is therefore required. If you lower a
# limit, lower its request too.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

# Kubernetes does not allow changing these after the installation; see "Enlarge the volumes" in
# docs/operate/kubernetes.md.
storage:
  # A Kubernetes quantity, such as 100Gi or 100G.
  size: 50Gi
  # The default is the cluster's default storage class.
  className: ""

# A restarted broker becomes ready only when its replicas are in sync, so a rolling upgrade and the
# disruption budget wait for that.
waitForSync: true

spread:
  # required: at most one broker per Kubernetes node. Use preferred on a small test cluster.
  hosts: required
  # required: brokers stay pending rather than unbalance the zones.
  zones: preferred

service:
  type: ClusterIP
  annotations: {}

# The port for Redis clients.
redis:
  enabled: false

# The port for Kafka clients. They connect to each broker at the address that it advertises.
kafka:
  enabled: false
  # For clients outside Kubernetes: each broker advertises POD.DOMAIN:9092 instead of its internal name, and gets a
  # Service POD-kafka, at which you must point that name.
  externalDomain: ""
  # Serves those names on a second listener, so that clients inside Kubernetes keep using the internal ones.
  externalListener: false
  # The type and annotations of the Services POD-kafka. In an annotation, {host} stands for POD.DOMAIN.
  service:
    type: LoadBalancer
    annotations: {}

# A certificate from cert-manager for clients that do not pin the cluster's own CA.
certManager:
  enabled: false
  issuerRef:
    name: ""
    kind: Issuer
  # Names to cover besides those of the services and pods.
  dnsNames: []

# Objects for the Prometheus Operator.
monitoring:
  serviceMonitor: false
  prometheusRule: false
  # Labels by which your Prometheus selects these objects.
  labels: {}
  interval: 15s
  # The label job of the metrics. Each Quire cluster needs its own.
  job: quire

# An object store for tiered topics, recovery manifests and backups (docs/operate/object-storage.md).
bucket:
  # The brokers' bucket, as s3://BUCKET/PREFIX. The other values also apply to backup.url and restore.url.
  url: ""
  # The default is Amazon S3.
  endpoint: ""
  region: ""
  # A Secret with a file in the format of ~/.aws/credentials under credentials. Changed keys need no restart.
  credentialsSecret: ""
  # Use the AWS role of serviceAccountName or of the node instead.
  useRole: false

backup:
  enabled: false
  # Where to store the backups, as s3://BUCKET/PREFIX. If it is set, claim and directory are not used.
  url: ""
  # An existing PersistentVolumeClaim. It is not part of the release, so that it outlives it.
  claim: ""
  # The directory on that volume. Each cluster needs its own, and a restored cluster is a new one.
  directory: quire
  # Five cron fields, or a shorthand such as @daily.
  schedule: "0 2 * * *"
  keep: 14
  rate: 32MiB
  # Also used by the restore job.
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
    limits:
      memory: 1Gi

# While this is enabled, no broker runs, and a job restores the first broker's volume.
restore:
  enabled: false
  # The source is the recovery manifests in bucket.url if fromBucket is set, else the backups at url, else
  # the backups in directory on backup.claim.
  fromBucket: false
  url: ""
  directory: quire
  # With fromBucket: the cluster to recover, if several have written to the bucket.
  owner: ""
  # The name of a backup or recovery manifest. The default is the newest.
  backup: ""
  # A Secret with the backup key under backup-key, to restore the applications' tokens too.
  keySecret: ""

# A second site (docs/operate/standby.md). No broker runs while mode is set.
standby:
  # follow: one pod keeps the first broker's volume current. promote: a job turns that volume into a cluster's.
  mode: ""
  # The primary's bucket or its backups, as s3://BUCKET/PREFIX. The endpoint and the keys are those under bucket.
  source: ""
  # A Secret with the primary's backup key under backup-key.
  keySecret: ""
  # Further flags of `quire standby follow`, such as --partial.
  followArgs: []
  # Promote although the primary may have later writes.
  acceptLoss: false
  # Promote without notifying the primary.
  drill: false

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# These apply to the brokers and the jobs.
serviceAccountName: ""
nodeSelector: {}
tolerations: []

# These apply to the brokers.
podAnnotations: {}
priorityClassName: ""
# Brokers need the service account's token only to verify OIDC tokens from Kubernetes.
automountServiceAccountToken: false
# Volumes with files that settings refer to, such as tls-client-ca.
extraVolumes: []
extraVolumeMounts: []
