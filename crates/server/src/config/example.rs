//! The configuration file that `anabranch config example` prints.

/// A complete configuration. Commented-out keys are optional and show an example value.
///
/// `cargo xtask fix` generates the manual's table of keys from this text. Each key needs its own comment, with the
/// sentence `Required.` or `Defaults to …` unless its value here is its default, or it is commented out and has none.
pub const EXAMPLE: &str = r#"# Configuration of `anabranch server`. An unknown key is an error.
#
# Create the cluster once:    anabranch server --config FILE --bootstrap
# Start it from then on:      anabranch server --config FILE
# Check this file:            anabranch config check --config FILE
#
# A variable overrides each key, such as ANABRANCH_SERVER_DATA_DIR or ANABRANCH_SERVER_CLUSTER_ZONE.

# The data directory. It gets its identity on the first start. Never copy it to another node or
# share it between nodes. Required.
data_dir = "./anabranch-data"

# The address for clients: the Kinesis API, the gRPC API, health checks and metrics. Required.
listen = "127.0.0.1:4567"

# The same over TLS, which the Kinesis Producer Library requires. Defaults to no TLS port.
tls_listen = "127.0.0.1:4568"
# More host names or IP addresses for the self-signed certificate. Needs tls_listen, and no [tls].
# tls_names = ["kinesis.example"]
# Leave only the health checks and metrics on `listen`, and require credentials for /status.
# Needs tls_listen. Defaults to false.
# require_tls = true

# Whether these addresses also serve the web console, under /console/.
console = true

# The roles of this node. Gateways serve clients, metadata nodes vote on the catalog, and storage nodes
# hold records. See "Separate roles" in docs/operations/cluster.md.
roles = ["gateway", "metadata", "storage"]

# The 12-digit ID of the account that owns all streams. It is part of every stream's ARN.
# Use the same one on every node, and never change it.
account = "000000000000"

# A cluster is one region. Without this key it accepts every region name, and all of them see the same streams.
# region = "us-east-1"

# Per-shard throughput limits: "aws" for the limits that AWS documents, or "off".
# A stream's own limits override it.
limits = "aws"

# Per-node rate limits on control-plane operations: "aws" or "off". See [calls_per_second].
# Defaults to the value of limits.
call_limits = "aws"

# The number of data replication groups to create at bootstrap, from 1 to 1024. Empty groups do not
# retire below it.
groups = 4

# How long a stopping node may take to finish its work, at least 1. A quarter of it, at most 5 seconds,
# is reserved for flushing. In-flight requests get the rest.
drain_timeout_seconds = 30

# The pause between small fan-out events for KCL, which calls its processor once for each event.
# At most 2000. 0 sends each write at once, and a processor with a cost for each call then falls
# behind. Defaults to 200.
# kcl_event_interval_ms = 200

# A file or a directory with users, roles and their policies. It is reloaded when it changes.
# See docs/reference/access.md.
# users_file = "/etc/anabranch/users.toml"

# A file with more [[credentials]]. With it, the configuration needs none.
# credentials_file = "/etc/anabranch/credentials.toml"

# Credentials with full access. Clients sign their requests with AWS Signature Version 4.
[[credentials]]
# The ID of a key with full access: 1 to 128 letters, digits or underscores. Defaults to no key.
access_key = "anabranch"
# Its secret. The key is disabled until you replace the example's secret with the output of
# `openssl rand -hex 32`. Defaults to no key.
secret_key = "replace-this-secret"

# Your own certificate for clients. It needs tls_listen.
# [tls]
# The certificate and then its chain, in PEM. It is reloaded when it changes.
# Defaults to a self-signed one.
# certificate = "/etc/anabranch/tls.crt"
# The certificate's private key, in PEM.
# key = "/etc/anabranch/tls.key"
# gRPC clients may present a certificate from this CA instead of signing. Read only at startup.
# client_authority = "/etc/anabranch/clients.crt"

[cluster]
# The address for other nodes. Omit it for a standalone node. Without a cluster secret, it must be
# a loopback address, and no node can join.
# peer_listen = "127.0.0.1:4569"
# The HOST:PORT at which other nodes reach this one. Without nodes, it is required if peer_listen is a
# wildcard address. Defaults to its entry in nodes, or else peer_listen.
# advertise_peer = "node-1.example:4569"
# A file containing the shared cluster secret (16 to 4,096 random bytes).
# Defaults to the secret in the variable ANABRANCH_SECRET.
# secret_file = "/etc/anabranch/cluster.secret"
# Nodes use TLS that is bound to the secret. Turn it off only if a service mesh encrypts their traffic.
# Defaults to true.
# encrypt = true
# The node's failure domain: up to 64 letters, digits, dots, underscores or hyphens. The replicas of a
# group are spread across zones.
# zone = "rack-1"
# Without a zone, nodes with the same machine count as one failure domain.
# machine = "host-1"
# What `anabranch node ls` calls this node. Defaults to the host name.
# name = "node-1"
# If the cluster has removed this node, join as a new node at the next start. Old records move to
# the folder restored-ID. It is always on for a node that is only a gateway. Defaults to false.
# rejoin_when_removed = false
# Replace the replicas of a node that has been down for this long, where another node is free. 0 never
# does. Use the same value on every node.
replace_down_after_seconds = 900
# After the last node is upgraded, keep the old feature level for this much uptime, so that you can
# roll back. `anabranch upgrade finish` ends the wait, and 0 turns it off. The longest value among the
# nodes applies. Defaults to 86400.
# upgrade_wait_seconds = 86400
# Make each client reconnect within this time, so that a load balancer gives added nodes their share.
# Each connection gets a random time, from half of it. 0 sets no limit.
# Defaults to 120 with peer_listen, and else 0.
# connection_lifetime_seconds = 120
# The Raft election timeout, from 200 to 5000. A failover takes about twice as long. Use the same
# value on every node.
election_timeout_ms = 400
# How fast this node pulls snapshots, across all of its replicas. At least 1 MiB, or 0 for no limit.
snapshot_bytes_per_second = 67108864
# The peer addresses of up to 64 first nodes, the same on every node. They form a cluster without
# --bootstrap, and a node that loses its disk rejoins. A node finds its entry by advertise_peer or
# by its host name. A node that is not listed needs advertise_peer, and joins through the list.
# nodes = ["node-1.example:4569", "node-2.example:4569", "node-3.example:4569"]
# This node's position in nodes, from 1, if neither advertise_peer nor its host name identifies it.
# node_id = 1
# Instead of nodes: join an existing cluster through these peer addresses, tried in order.
# join = ["node-1.example:4569", "node-2.example:4569"]
# Instead of nodes: create a cluster if the data directory is empty. Prefer --bootstrap, because this key
# can create a second cluster after the loss of a disk. Defaults to false.
# bootstrap = false
# Your own certificate between nodes, in addition to the secret. It must name the advertised host or
# anabranch-peer. This PEM file and the next two are reloaded when they change.
# tls.certificate = "/etc/anabranch/peer.crt"
# That certificate's private key.
# tls.key = "/etc/anabranch/peer.key"
# The CAs of the other nodes' certificates.
# tls.authority = "/etc/anabranch/peer-ca.crt"
# A running cluster goes through "accept" and "prefer" to "require". Defaults to "require".
# See docs/operations/tls-and-keys.md.
# tls.mode = "require"

[quotas]
# Open shards across all streams, up to 1000000. Use the same quotas on every node.
shards = 20000
# Registered consumers and queues per stream, up to 1000.
consumers_per_stream = 20
# On-demand streams, up to 1000000.
on_demand_streams = 50
# The cap on the stored bytes of each stream that has none of its own. 0 means unlimited.
# Defaults to 0.
# stream_stored_bytes = 0
# Mode changes per stream per day, up to 2. 0 means unlimited.
stream_mode_changes_per_day = 2
# UpdateShardCount calls per stream per day, up to 10. 0 means unlimited.
shard_count_updates_per_day = 10
# The largest factor by which UpdateShardCount may increase the open shards. 0 means unlimited.
shard_count_update_growth = 2
# The largest factor by which UpdateShardCount may reduce the open shards. 0 means unlimited.
shard_count_update_shrinking = 2
# The largest target shard count of UpdateShardCount, up to 20000.
shard_count_update_target = 10000

[calls_per_second]
# An operation's requests per second on each node, if call_limits is "aws". Defaults to the AWS rate.
# The manual lists the operations under "Request rates".
CreateStream = 5
DescribeStream = 10

[encryption]
# The master keys of encrypted streams. Use the same file on all nodes, restrict it to its owner,
# and back it up. `anabranch key new` creates it. Omit it if no stream is encrypted.
# key_file = "/etc/anabranch/master-keys"
# Compresses records of 512 bytes or more before they are encrypted. Their stored length then reveals
# something about their content: read docs/operations/tls-and-keys.md first. Defaults to false.
# compress = false

[channels]
# The buckets, or BUCKET/FOLDER, to which channels may write. Without any, CreateChannel fails.
# Use the same settings on every gateway. See docs/guides/channels.md.
# buckets = ["archive", "lake/streams"]
# The URL of an S3-compatible store. Defaults to Amazon S3.
# endpoint = "http://localhost:8333"
# The region of the buckets. Defaults to "us-east-1".
# region = "us-east-1"
# The ID of the store's access key.
# access_key = "STOREKEY"
# That key's secret.
# secret_key = "store-secret"
# Instead of keys: use web identity, the container's credential service or instance metadata.
# Defaults to false.
# instance_credentials = false

[tier]
# Where tiered streams keep their older records: s3://BUCKET/PREFIX, or an existing directory that all
# storage nodes share. It must not overlap channels.buckets. Use the same settings on every storage
# node. See docs/operations/tiering.md.
# location = "s3://records/production"
# The URL of an S3-compatible store. Defaults to Amazon S3.
# endpoint = "http://localhost:8333"
# The region of the bucket. Defaults to "us-east-1".
# region = "us-east-1"
# The ID of the store's access key.
# access_key = "STOREKEY"
# That key's secret.
# secret_key = "store-secret"
# Instead of keys: use web identity, the container's credential service or instance metadata.
# Defaults to false.
# instance_credentials = false
# How long an object stays after its records have expired, or were trimmed or deleted. From 1 to
# 31536000. Defaults to 604800.
# grace_seconds = 604800
# Tier every new stream, and keep its records on disk for this long, from 1 to 31536000.
# local_retention_seconds = 21600

[log]
# The size of a log segment file, from 48 MiB to 1 GiB.
segment_bytes = 67108864
# The size limit of the log, from 16 MiB to 1 TiB. Its files may take 12 segments under any limit. Half
# of it is kept for replicas that lag or are down, and one that misses more gets a snapshot.
# Defaults to a tenth of the disk, from 16 to 32 GiB.
# quota_bytes = 17179869184

[storage]
# The smallest size at which a bucket of records closes, at least 1 MiB. Buckets grow with their
# group. Applies only to groups that are created afterwards.
bucket_bytes = 1073741824
# The rate at which a background scrub reads this node's replicas to find corruption. At least 1 MiB,
# or 0 to disable it.
scrub_bytes_per_second = 4194304

[memory]
# The limit for all memory that grows with traffic, at least 176 MiB. Clients are throttled when it is
# reached. Defaults to a part of the container's memory limit, or else of the machine's memory.
# budget_bytes = 402653184
# The part of the budget for unflushed state, from 8 MiB to a quarter.
# Defaults to a quarter of the budget up to 96 MiB, and more on large nodes.
# memtable_bytes = 100663296
# The RocksDB block cache, in addition to the budget.
block_cache_bytes = 67108864

[telemetry]
# A comma-separated list of LEVEL or TARGET=LEVEL. Logs go to stderr.
log_filter = "info,openraft=error"
# The format of log lines: "text" or "json".
log_format = "text"
# The OTLP/gRPC endpoint for traces. Use https:// for TLS. Without it, the standard OTEL_ variables
# apply, and without those, tracing is off.
# otlp_endpoint = "http://localhost:4317"
"#;
