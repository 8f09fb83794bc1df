//! The receiving side: one listener for the calls of all other nodes.
//!
//! A connection is not trusted: each call says who makes it (`identity.rs`), and is refused before
//! its body is read when that does not fit. Connections, headers, streams and bodies have limits.

mod accept;
mod appends;
mod fetches;
mod gate;
mod joining_calls;
mod messages;
mod metadata_calls;
mod replicas;
mod role;
mod slots;
mod storage_calls;

pub use replicas::Replicas;
pub use role::Role;

use crate::node_identity::NodeIdentity;
use crate::roles::joining::JoinNode;
use crate::roles::metadata::MetadataNode;
use crate::roles::storage::StorageNode;
use crate::wire::codec::CodecError;
use crate::wire::config::PeerOptions;
use crate::wire::identity::Identification;
use crate::wire::peers::Peers;
use crate::wire::rejection::{RejectedField, Rejection, RejectionLog};
use anabranch_proto::peer::v1::joining_server::JoiningServer;
use anabranch_proto::peer::v1::metadata_calls_server::MetadataCallsServer;
use anabranch_proto::peer::v1::replica_appends_server::ReplicaAppendsServer;
use anabranch_proto::peer::v1::replica_messages_server::ReplicaMessagesServer;
use anabranch_proto::peer::v1::replica_snapshots_server::ReplicaSnapshotsServer;
use anabranch_proto::peer::v1::storage_calls_server::StorageCallsServer;
use anabranch_runtime::Env;
use appends::Appends;
use fetches::Fetches;
use joining_calls::LocalJoining;
use messages::Messages;
use metadata_calls::LocalMetadata;
use slots::Slots;
use std::sync::Arc;
use storage_calls::LocalStorage;
use tonic::Status;

/// Serves other nodes. Tasks run in the group of its [`Env`] and end with it.
pub struct PeerServer {
    identification: Identification,
    peers: Arc<dyn Peers>,
    options: PeerOptions,
    env: Env,
    slots: Slots,
    rejections: RejectionLog,
    messages: ReplicaMessagesServer<Messages>,
    appends: ReplicaAppendsServer<Appends>,
    fetches: ReplicaSnapshotsServer<Fetches>,
    storage: StorageCallsServer<LocalStorage>,
    metadata: MetadataCallsServer<LocalMetadata>,
    joining: JoiningServer<LocalJoining>,
}

/// What of this node others can call.
#[derive(Clone, Default)]
pub struct PeerServices {
    /// Replicas; they come and go.
    pub replicas: Replicas,
    /// The storage role.
    pub storage: Role<dyn StorageNode>,
    /// The metadata role.
    pub metadata: Role<dyn MetadataNode>,
    /// Lets others join.
    pub joining: Role<dyn JoinNode>,
}

impl PeerServer {
    /// A server of `this` node for those that `peers` knows.
    pub fn new(
        this: NodeIdentity,
        served: PeerServices,
        peers: Arc<dyn Peers>,
        options: PeerOptions,
        env: Env,
    ) -> Self {
        let (message_max, append_max, call_max) =
            (options.message_bytes_max, options.append_bytes_max, options.call_bytes_max);
        let messages = Messages::new(served.replicas.clone());
        let fetches = Fetches::new(served.replicas.clone());
        let appends = Appends::new(served.replicas, env.tasks.stopping());
        let storage = StorageCallsServer::new(LocalStorage(served.storage))
            .max_decoding_message_size(call_max)
            .max_encoding_message_size(call_max);
        let metadata = MetadataCallsServer::new(LocalMetadata(served.metadata))
            .max_decoding_message_size(call_max)
            .max_encoding_message_size(call_max);
        let (secret, listens_at) = (options.secret.clone(), options.listens_at.clone());
        let identification = Identification { this, secret, listens_at };
        PeerServer {
            identification,
            peers,
            slots: Slots::new(options.connections_max),
            rejections: RejectionLog::default(),
            messages: ReplicaMessagesServer::new(messages).max_decoding_message_size(message_max),
            appends: ReplicaAppendsServer::new(appends).max_decoding_message_size(append_max),
            fetches: ReplicaSnapshotsServer::new(fetches).max_decoding_message_size(message_max),
            storage,
            metadata,
            joining: JoiningServer::new(LocalJoining(served.joining)),
            options,
            env,
        }
    }
}

/// A message that does not parse refuses its call.
fn malformed(error: CodecError) -> Status {
    Rejection::new(RejectedField::Message, error.to_string()).into_status()
}
