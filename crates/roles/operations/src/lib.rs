//! What a node does for its operators: it serves admin calls, watches its own and its cluster's health, and takes part
//! in upgrades.
//!
//! Start with [`Operations`]. The server starts these parts, and its endpoints call them.

mod admin;
mod health;
mod metrics;
mod monitor;
mod operations;
mod upgrade;
mod vitals;

pub use admin::{NodeOperations, RecoveryParts, ReplicaStart, Reporter};
pub use health::{Health, Phase};
pub use metrics::describe as describe_metrics;
pub use monitor::{Monitor, Readiness, Surveyor};
pub use operations::{OperationError, OperationFuture, Operations, ReplicaMove};
pub use upgrade::{ImplicitOperators, OlderNode, Upgrade, UpgradeSettings, Wait, WaitFile};
pub use vitals::{PeerHealth, UsersFileProbe, VitalsWatch};

/// The name of the request share among the node's pools.
pub const REQUEST_MEMORY: &str = "request_memory";
