//! Who may use a stream or one of its consumers, as their owner has written it.
//!
//! Policies have rows of their own: each can have 20 KB, and the stream's row is rewritten with every change of its
//! status. What a policy says is not judged here but where it is proposed and where it is applied to a call:
//! builds may differ in what they understand, and their replicas must decide alike (D5).

use crate::codec::fields;
use crate::limits::RECENT_POLICY_CALLS_MAX;
use crate::recent::push_bounded;
use crate::stream::consumer::Consumers;
use anabranch_types::{MapVersion, RequestId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What an owner has written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourcePolicy {
    /// The first map version that has it: no other policy has the same.
    pub id: MapVersion,
    /// JSON, as it was written; at most [`crate::limits::POLICY_BYTES_MAX`].
    pub text: String,
}

fields!(ResourcePolicy { id, text });

/// Of a resource whose policy was written at least once.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct PolicyRow {
    /// None once it was taken off.
    pub policy: Option<ResourcePolicy>,
    /// The last calls that changed it, oldest first; at most [`RECENT_POLICY_CALLS_MAX`]. One that is repeated
    /// changes nothing, so that it cannot undo what another call did in between (I12).
    pub recent: Vec<RequestId>,
}

fields!(PolicyRow { policy, recent });

impl PolicyRow {
    /// Remembers a call, in place of the oldest when there are many.
    pub fn remember(&mut self, request: RequestId) {
        push_bounded(&mut self.recent, request, RECENT_POLICY_CALLS_MAX);
    }
}

/// The policies of a stream, which is none, and of its consumers, by their ids.
pub(crate) type Policies = BTreeMap<Option<MapVersion>, PolicyRow>;

/// Those of `policies` whose consumer is still there.
pub(crate) fn kept(policies: &Arc<Policies>, consumers: &Consumers) -> Arc<Policies> {
    if !policies.keys().any(Option::is_some) {
        return Arc::clone(policies);
    }
    let there: BTreeSet<MapVersion> = consumers.by_name.values().map(|consumer| consumer.id).collect();
    let mut kept = Policies::clone(policies);
    kept.retain(|consumer, _| consumer.is_none_or(|consumer| there.contains(&consumer)));
    Arc::new(kept)
}
