//! The server side of the peer protocol: one listener for all other nodes.
//!
//! Connections are not trusted. Each call identifies its caller (`identity.rs`) and is checked before its body is read.
//! Connections, headers, streams and bodies all have limits.

mod accept;
mod appends;
mod call_streams;
mod fetches;
mod gate;
mod joining_calls;
mod link;
mod messages;
mod protocol;
mod put_streams;
mod read_streams;
mod replicas;
mod role;
mod role_calls;
mod slots;
mod tunnel;

pub use replicas::Replicas;
pub use role::Role;

use crate::node_identity::NodeIdentity;
use crate::roles::joining::JoinNode;
use crate::roles::metadata::MetadataNode;
use crate::roles::recovery::RecoveryNode;
use crate::roles::storage::StorageNode;
use crate::roles::upgrade::UpgradeNode;
use crate::wire::codec::CodecError;
use crate::wire::config::{PeerOptions, STREAMED_PUT_BYTES_MAX};
use crate::wire::identity::Identification;
use crate::wire::peers::Peers;
use crate::wire::rejection::{RejectedField, Rejection};
use anabranch_proto::peer::v1::joining_server::JoiningServer;
use anabranch_proto::peer::v1::replica_appends_server::ReplicaAppendsServer;
use anabranch_proto::peer::v1::replica_messages_server::ReplicaMessagesServer;
use anabranch_proto::peer::v1::replica_snapshots_server::ReplicaSnapshotsServer;
use anabranch_proto::peer::v1::storage_puts_server::StoragePutsServer;
use anabranch_proto::peer::v1::storage_reads_server::StorageReadsServer;
use anabranch_runtime::Env;
use appends::Appends;
use call_streams::CallStreams;
use fetches::Fetches;
use joining_calls::LocalJoining;
use messages::Messages;
use slots::Slots;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tonic::Status;

/// Serves other nodes. Its tasks end with its [`Env`].
pub struct PeerServer {
    identification: Identification,
    peers: Arc<dyn Peers>,
    options: PeerOptions,
    env: Env,
    slots: Slots,
    tunnels: Semaphore,
    served: Arc<PeerServices>,
    messages: ReplicaMessagesServer<Messages>,
    appends: ReplicaAppendsServer<Appends>,
    fetches: ReplicaSnapshotsServer<Fetches>,
    puts: StoragePutsServer<CallStreams>,
    reads: StorageReadsServer<CallStreams>,
    joining: JoiningServer<LocalJoining>,
}

/// The parts of this node that other nodes can call.
#[derive(Clone, Default)]
pub struct PeerServices {
    /// The replicas currently running.
    pub replicas: Replicas,
    pub storage: Role<dyn StorageNode>,
    pub metadata: Role<dyn MetadataNode>,
    /// The handler of join requests.
    pub joining: Role<dyn JoinNode>,
    pub upgrade: Role<dyn UpgradeNode>,
    pub recovery: Role<dyn RecoveryNode>,
}

impl PeerServer {
    pub fn new(
        this: NodeIdentity,
        served: PeerServices,
        peers: Arc<dyn Peers>,
        options: PeerOptions,
        env: Env,
    ) -> Self {
        let message_max = options.message_bytes_max;
        let append_max = options.append_bytes_max;
        let messages = Messages::new(served.replicas.clone(), &options, Arc::clone(&env.clock));
        let fetches = Fetches::new(served.replicas.clone());
        let appends = Appends::new(served.replicas.clone(), env.tasks.stopping());

        let served = Arc::new(served);
        let streams = CallStreams {
            served: Arc::clone(&served),
            peers: Arc::clone(&peers),
            options: options.clone(),
            tasks: env.tasks.clone(),
        };

        let secret = options.secret.clone();
        let listens_at = options.listens_at.clone();
        let identification = Identification { this, secret, listens_at, epochs: options.epochs.clone() };
        PeerServer {
            identification,
            peers,
            slots: Slots::new(options.connections_max),
            tunnels: Semaphore::new(options.connections_max / tunnel::SLOTS_DIVISOR),
            messages: ReplicaMessagesServer::new(messages).max_decoding_message_size(message_max),
            appends: ReplicaAppendsServer::new(appends).max_decoding_message_size(append_max),
            fetches: ReplicaSnapshotsServer::new(fetches).max_decoding_message_size(message_max),
            puts: StoragePutsServer::new(streams.clone()).max_decoding_message_size(STREAMED_PUT_BYTES_MAX),
            reads: StorageReadsServer::new(streams).max_decoding_message_size(message_max),
            joining: JoiningServer::new(LocalJoining(served.joining.clone())),
            served,
            options,
            env,
        }
    }
}

fn malformed(error: CodecError) -> Status {
    match error {
        CodecError::UnknownCall(_) => Status::invalid_argument(error.to_string()),
        _ => Rejection::new(RejectedField::Message, error.to_string()).into_status(),
    }
}
