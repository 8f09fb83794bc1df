# Three zones, required TLS, users, master keys, the tier, a continuous backup and alerts.
# docs/operations/kubernetes.md creates the Secrets, and a second file with the names of your site.

# Keep it a multiple of three, because each zone stores one copy of every record.
replicas: 3
zoneSpread: required
antiAffinity: required
resources:
  requests: {cpu: 1, memory: 2Gi}
  limits: {memory: 2Gi}
volume:
  size: 100Gi

existingSecret: anabranch-keys
usersSecret: anabranch-users
tierSecret: anabranch-tier-store
tls:
  clientSecret: anabranch-certificate
service:
  plaintext: false

config:
  require_tls: true
  quotas:
    stream_stored_bytes: 20GiB
  tier:
    # Required: s3://BUCKET/PREFIX
    location: ""

backup:
  enabled: true
  every: 5s
  keepFor: 48h
  s3:
    # Required: s3://BUCKET/PREFIX
    location: ""
    existingSecret: anabranch-backup-store

# These need the Prometheus operator.
monitoring:
  serviceMonitor: true
  prometheusRule: true
  dashboards: true

# If the ConfigMap exists, the tier and the backups also trust its certificate authorities.
storeAuthorityConfigMap: anabranch-store-ca
