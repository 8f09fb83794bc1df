//! Caches parsed resource policies.

use anabranch_catalog::ResourcePolicy;
use anabranch_policy::{InvalidPolicy, Policy};
use anabranch_types::MapVersion;
use arc_swap::ArcSwap;
use std::collections::HashMap;
use std::sync::Arc;

/// The cache is cleared when it reaches this size. A policy has at most 20 KB of text.
const CACHED_MAX: usize = 512;

/// Keyed by policy id, which is unique. Lookups take no lock.
#[derive(Default)]
pub(super) struct PolicyCache(ArcSwap<HashMap<MapVersion, Arc<Policy>>>);

impl PolicyCache {
    /// Returns the parsed policy, parsing it on a miss.
    ///
    /// # Errors
    /// [`InvalidPolicy`] if a newer build accepted a policy that this build cannot parse.
    pub fn get(&self, policy: &ResourcePolicy) -> Result<Arc<Policy>, InvalidPolicy> {
        if let Some(parsed) = self.0.load().get(&policy.id) {
            return Ok(Arc::clone(parsed));
        }
        let parsed = Arc::new(Policy::parse_resource(&policy.text)?);
        self.0.rcu(|cache| {
            let mut cache = if cache.len() < CACHED_MAX { HashMap::clone(cache) } else { HashMap::new() };
            cache.insert(policy.id, Arc::clone(&parsed));
            cache
        });
        Ok(parsed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policies_are_parsed_once_and_the_cache_is_bounded() {
        let text = r#"{"Version": "2012-10-17", "Statement": {"Effect": "Deny", "Principal": {"AWS": "000000000000"},
                       "Action": "kinesis:PutRecord", "Resource": "a"}}"#;
        let policy = |id: usize| ResourcePolicy { id: MapVersion(id as u64), text: text.to_owned() };
        let cache = PolicyCache::default();
        let first = cache.get(&policy(0)).expect("a policy");
        assert!(Arc::ptr_eq(&first, &cache.get(&policy(0)).expect("a policy")));
        for id in 1..=CACHED_MAX {
            cache.get(&policy(id)).expect("a policy");
        }
        assert_eq!(cache.0.load().len(), 1);
        assert!(cache.get(&ResourcePolicy { id: MapVersion(7_000), text: "{}".to_owned() }).is_err());
    }
}
