//! Fuzz targets for the code that parses bytes from a disk or a network.
//!
//! A target interprets arbitrary bytes and asserts its properties, so a failure is a panic. `cargo xtask fuzz` runs a
//! coverage-guided search. `cargo test -p anabranch-fuzz` replays the saved inputs in `corpus/<target>.txt`
//! (docs/internals/testing.md#fuzzing). Start reading at [`TARGETS`].

pub mod corpus;
pub mod disk;
pub mod input;
pub mod nodes;
pub mod service;
mod targets;
pub mod time;
pub mod wire;

use targets::{
    aws, catalog, cloudwatch, consensus, dynamodb, gateway, grpc, master_keys, peer, policies, shard, tools, values,
    walog,
};

/// A fuzz target.
pub struct Target {
    /// Its name on the command line and in the corpus.
    pub name: &'static str,
    /// What its input represents, and where that comes from in production.
    pub what: &'static str,
    /// Runs one input, and panics if a property is violated.
    pub run: fn(&[u8]),
}

/// Every target, by area.
pub const TARGETS: &[Target] = &[
    // From the disk.
    Target { name: "catalog-rows", what: "keys and values of the catalog's rows, from the store", run: catalog::rows },
    Target { name: "catalog-commands", what: "commands of the catalog's log, from the disk", run: catalog::commands },
    Target { name: "consensus-log", what: "votes, memberships and entries, from the log", run: consensus::log },
    Target { name: "consensus-applied", what: "the applied-state row, from the store", run: consensus::applied },
    Target {
        name: "consensus-manifest",
        what: "a snapshot's manifest, from the disk or a peer",
        run: consensus::manifest,
    },
    Target { name: "master-keys", what: "the file of master keys, from the disk", run: master_keys::master_keys },
    Target {
        name: "sealed-records",
        what: "records of an encrypted stream, from storage",
        run: gateway::encrypted_records,
    },
    Target { name: "shard-rows", what: "rows of a group's state and keys of chunks, from the store", run: shard::rows },
    Target { name: "shard-commands", what: "commands of a group's log, from the disk", run: shard::commands },
    Target { name: "shard-chunk", what: "a chunk and its key, from the store", run: shard::chunk },
    Target { name: "walog-damage", what: "valid segments that were then corrupted", run: walog::corruption },
    Target { name: "walog-segments", what: "segments with valid checksums, from the disk", run: walog::segments },
    // From clients.
    Target { name: "aws-bodies", what: "an operation and its JSON request body", run: aws::bodies },
    Target { name: "aws-cbor", what: "an operation and its CBOR request body", run: aws::cbor_bodies },
    Target { name: "aws-connections", what: "bytes of a connection to the client port", run: aws::connections },
    Target { name: "aws-heads", what: "signed and unsigned requests to the AWS frontend", run: aws::heads },
    Target { name: "cloudwatch-requests", what: "CloudWatch and STS request bodies", run: cloudwatch::requests },
    Target { name: "dynamodb-expressions", what: "the text of a DynamoDB expression", run: dynamodb::expressions },
    Target { name: "dynamodb-requests", what: "DynamoDB operations and their JSON bodies", run: dynamodb::requests },
    Target { name: "grpc-calls", what: "client messages to every gRPC method", run: grpc::calls },
    Target { name: "policies", what: "policies of resources and of users, and a call", run: policies::policies },
    Target { name: "request-numbers", what: "sequence numbers in requests and responses", run: values::numbers },
    Target { name: "request-words", what: "names, keys and numbers in requests", run: values::texts },
    Target { name: "tokens", what: "shard iterators and page tokens: forged, corrupt and valid", run: gateway::tokens },
    // From other nodes.
    Target { name: "consensus-messages", what: "messages between replicas", run: consensus::messages },
    Target { name: "peer-answers", what: "a peer's response to each call", run: peer::responses },
    Target { name: "peer-calls", what: "a peer's calls of every method, and its identity", run: peer::calls },
    // From tests.
    Target { name: "checker-histories", what: "client histories for the checker", run: tools::histories },
    Target { name: "proxy-commands", what: "commands of the fault proxy", run: tools::commands },
];

/// The target of that name.
#[must_use]
pub fn target(name: &str) -> Option<&'static Target> {
    TARGETS.iter().find(|target| target.name == name)
}
