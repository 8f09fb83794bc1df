//! The configuration file that `anabranch config example` prints.

/// A complete, working configuration. Commented-out keys are optional and show an example value.
pub const EXAMPLE: &str = r#"# Configuration of `anabranch server`.
# Every key is checked: one that is not known here is refused with its line.

# Where data is kept. The directory gets its identity on the first start; never copy it to
# a second node and never share it.
data_dir = "./anabranch-data"

# Where clients connect: the AWS protocols over HTTP/1.1 and HTTP/2.
listen = "127.0.0.1:4567"

# The same with TLS, which the Kinesis Producer Library needs. Leave the key out for no TLS
# port.
tls_listen = "127.0.0.1:4568"

# The account that owns all streams: twelve digits, part of every stream's ARN.
account = "000000000000"

# "aws": each shard has the limits that AWS documents. "off": none.
limits = "aws"

# "aws": calls that make, change and describe streams are taken as often as AWS takes them, 5 of
# CreateStream a second, 10 of DescribeStream, ..., by each node. "off": as often as they come. Without the
# key as limits.
call_limits = "aws"

# Replication groups for data, made when the cluster is bootstrapped; ignored afterwards.
groups = 4

# How long a stopping node may take to finish what it has begun: open requests get all of it but
# a quarter, or 5 seconds where that is less.
drain_timeout_seconds = 30

# Who may call beside the credentials below, and what each of them may do. The node follows the file while it
# runs. docs/reference/access.md has one.
# users_file = "/etc/anabranch/users.toml"

# Who may call, and do everything. Requests are signed with Signature Version 4 and verified in full.
# Replace this pair before anyone else can reach the port.
[[credentials]]
access_key = "anabranch"
secret_key = "replace-this-secret"

# The certificate of the TLS port, PEM. Without this table a self-signed one is made on the
# first start. The node follows both files while it runs.
# [tls]
# certificate = "/etc/anabranch/tls.crt"
# key = "/etc/anabranch/tls.key"
# Clients of gRPC may prove themselves by a certificate of this authority instead of a signature. Read at the start.
# client_authority = "/etc/anabranch/clients.crt"

[cluster]
# An empty directory becomes the first node of a new cluster. Leave the key out where a cluster
# exists: a directory that belongs to one goes back to it, and an empty one must not make another.
bootstrap = true

# Where other nodes connect. Leave the key out for a node that stays alone. Beyond loopback, all
# nodes need the same secret.
# peer_listen = "127.0.0.1:4569"

# Where the others are told to connect, HOST:PORT: for peer_listen on every address, and behind
# names. Leave the key out for peer_listen itself.
# advertise_peer = "node-1.example:4569"

# A file with what all nodes know and nobody else does: 16 to 4,096 bytes, random ones. Without the
# key, the variable ANABRANCH_SECRET is read.
# secret_file = "/etc/anabranch/cluster.secret"

# What fails together with this node: replicas of a group are spread over zones.
# zone = "rack-1"

# In the place of bootstrap: an empty directory joins the cluster of these nodes, asked in this
# order at their peer_listen.
# join = ["node-1.example:4569", "node-2.example:4569"]

# In the place of both: the same list on every node of a new cluster, which the one of the lowest id
# makes, and which of them this one is.
# node_id = 1
# nodes = [{ id = 1, peer = "node-1.example:4569" }, { id = 2, peer = "node-2.example:4569" }]

[quotas]
# Open shards of all streams together. Say the same on every node.
shards = 20000
# Registered consumers of each stream.
consumers_per_stream = 20
# On-demand streams.
on_demand_streams = 50
# Changes of a stream's mode within a day, up to 2; 0 for as many as come.
stream_mode_changes_per_day = 2
# Calls of UpdateShardCount that a stream takes within a day, up to 10; 0 for as many as come.
shard_count_updates_per_day = 10
# Such a call asks for at most so many times the open shards; 0 for any number.
shard_count_update_growth = 2
# It asks for at least one in so many of them: 2 for half; 0 for any number.
shard_count_update_shrinking = 2
# It asks for at most so many shards, up to 20000.
shard_count_update_target = 10000

[calls_per_second]
# How many calls of an operation a node takes where call_limits is "aws". Those that are left out have the rate
# of AWS; docs/reference/compatibility.md has them all.
CreateStream = 5
DescribeStream = 10

[encryption]
# The master keys of encrypted streams: a file for its owner only, the same on all nodes of the cluster,
# and kept somewhere else as well. Leave the key out where no stream is encrypted.
# key_file = "/etc/anabranch/master-keys"

[log]
# Size of one file of the shared log: 48 MiB to 1 GiB.
segment_bytes = 67108864

[memory]
# Everything that grows with traffic; when it is used up, clients are throttled.
budget_bytes = 402653184
# The part of it for state that is not flushed yet: at most a quarter.
memtable_bytes = 100663296
# Cache of state read from disk, on top of the budget.
block_cache_bytes = 67108864

[telemetry]
# Which events are logged to stderr: level or target=level, separated by commas.
log_filter = "info,openraft=error"
# "text" for people, "json" for machines.
log_format = "text"
# Where traces are sent by OTLP over gRPC, https:// for TLS. Leave the key out for no traces.
# otlp_endpoint = "http://localhost:4317"
"#;
