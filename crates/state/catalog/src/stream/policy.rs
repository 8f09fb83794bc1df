//! The resource policies of a stream and of its consumers, queues and channels.
//!
//! Each has its own row, because it can be 20 KB and the stream's row is rewritten at every status change. The catalog
//! does not parse policies: builds may support different features, and replicas must not diverge (D5).

use crate::codec::fields;
use crate::limits::{POLICY_BYTES_MAX, RECENT_POLICY_CALLS_MAX};
use crate::recent::push_bounded;
use crate::stream::consumer::Consumers;
use anabranch_types::{MapVersion, RequestId, StreamName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourcePolicy {
    /// Unique. It is the first map version that contains it.
    pub id: MapVersion,
    /// JSON, as it was written; at most [`POLICY_BYTES_MAX`].
    pub text: String,
}

fields!(ResourcePolicy { id, text });

impl ResourcePolicy {
    /// The policy with the ARN of stream `new`. One that would get too long keeps its text, and still applies: an attached
    /// policy is evaluated without its `Resource`.
    pub(crate) fn renamed(&self, old: &StreamName, new: &StreamName) -> Self {
        let rename = |text: String, slash: &str| {
            text.replace(&format!(":stream{slash}{old}\""), &format!(":stream{slash}{new}\""))
        };
        // JSON can escape a slash.
        let text = ["/", "\\/"].into_iter().fold(self.text.clone(), rename);
        if text.len() > POLICY_BYTES_MAX { self.clone() } else { ResourcePolicy { id: self.id, text } }
    }
}

/// The row of a resource that ever had a policy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct PolicyRow {
    /// `None` after the policy was deleted.
    pub policy: Option<ResourcePolicy>,
    /// The latest calls, oldest first, for deduplication (I12). At most [`RECENT_POLICY_CALLS_MAX`].
    pub recent: Vec<RequestId>,
}

fields!(PolicyRow { policy, recent });

impl PolicyRow {
    /// Records a call for deduplication.
    pub fn record(&mut self, request: RequestId) {
        push_bounded(&mut self.recent, request, RECENT_POLICY_CALLS_MAX);
    }
}

/// Policies by the keys of [`Consumers::ids`]. `None` is the stream's own.
pub(crate) type Policies = BTreeMap<Option<MapVersion>, PolicyRow>;

/// Drops the policies of consumers and attachments that no longer exist.
pub(crate) fn kept(policies: &Arc<Policies>, consumers: &Consumers) -> Arc<Policies> {
    if !policies.keys().any(Option::is_some) {
        return Arc::clone(policies);
    }
    let there: BTreeSet<MapVersion> = consumers.ids().collect();
    let mut kept = Policies::clone(policies);
    kept.retain(|consumer, _| consumer.is_none_or(|consumer| there.contains(&consumer)));
    Arc::new(kept)
}
