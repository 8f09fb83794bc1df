//! Finds the callers whom a copy of a stream under another name would free of a `Deny`.

use super::{AuthorizedGateway, Identity};
use anabranch_policy::{Details, Request, Resource, Source, escapes_denial};
use anabranch_service::RequestContext;
use anabranch_types::StreamName;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The actions that reading needs, each with what follows the stream's name in its resource.
const READS: [(&str, &str); 5] = [
    ("kinesis:GetRecords", ""),
    ("kinesis:GetShardIterator", ""),
    ("kinesis:RegisterStreamConsumer", ""),
    ("kinesis:SubscribeToShard", ""),
    ("kinesis:SubscribeToShard", "/consumer/any:0"),
];

impl AuthorizedGateway {
    /// The users and roles with a `Deny` of a read that names `original`, but not `copy`.
    pub fn denied_only(
        &self,
        context: &RequestContext,
        original: &StreamName,
        copy: &StreamName,
    ) -> BTreeSet<Arc<str>> {
        let account = context.account;
        let is_freed = |identity: &Identity, action: &str, suffix: &str| {
            let [original, copy] = [original, copy].map(|stream| format!("stream/{stream}{suffix}"));
            let request = Request {
                action,
                resource: Resource::Named { account, path: &original },
                account,
                user: &identity.user,
                session: None,
                assumption: None,
                region: &context.region,
                source: Source::default(),
                now: self.gateway.now(),
                tags: None,
                details: Details::default(),
            };
            let policies = identity.policies.as_deref().unwrap_or_default();
            escapes_denial(policies, &request, Resource::Named { account, path: &copy })
        };
        (self.identities.all().into_iter())
            .filter(|identity| READS.iter().any(|(action, suffix)| is_freed(identity, action, suffix)))
            .map(|identity| identity.user)
            .collect()
    }
}
