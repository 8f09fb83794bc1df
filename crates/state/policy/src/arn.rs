//! ARN patterns. Each part of `arn:partition:service:region:account:resource` is matched separately.

use crate::glob::Glob;
use crate::request::Resource;

const PARTS: usize = 6;

/// ARNs are compared as if they were in this partition. The caller chooses its region and so its partition, which must
/// not let it bypass a `Deny`.
pub(crate) const COMMON_PARTITION: &str = "aws";

/// Moves an ARN to [`COMMON_PARTITION`]. Other text is unchanged, and so is a partition with a wildcard, which could
/// span further parts.
pub(crate) fn in_common_partition(text: &str) -> String {
    match text.strip_prefix("arn:").and_then(|rest| rest.split_once(':')) {
        Some((partition, rest)) if !partition.contains(['*', '?']) => format!("arn:{COMMON_PARTITION}:{rest}"),
        Some(_) | None => text.to_owned(),
    }
}

/// An operand of the conditions `ArnLike` and `ArnEquals`. It ignores the partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ArnPattern([Glob; PARTS]);

impl ArnPattern {
    /// Parses `*` or a pattern of six parts.
    pub fn parse(text: &str) -> Option<Self> {
        if text == "*" {
            return Some(ArnPattern(std::array::from_fn(|_| Glob::any())));
        }
        let parts: Vec<Glob> = text.splitn(PARTS, ':').map(Glob::new).collect();
        let [arn, _partition, service, region, account, resource] = <[Glob; PARTS]>::try_from(parts).ok()?;
        Some(ArnPattern([arn, Glob::any(), service, region, account, resource]))
    }

    pub fn matches(&self, arn: &str) -> bool {
        let mut parts = arn.splitn(PARTS, ':');
        self.0.iter().all(|pattern| parts.next().is_some_and(|part| pattern.matches(part)))
    }
}

/// A pattern of the `Resource` element.
///
/// The partition and the region are ignored. A stream is the same in all of them, and the caller chooses the region, so
/// a regional `Deny` would be trivial to bypass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ResourcePattern {
    /// `*`, the only pattern that matches calls without a resource.
    Everything,
    Named {
        service: Glob,
        account: Glob,
        resource: Glob,
    },
}

impl ResourcePattern {
    /// Parses `*`, a pattern of six parts, or a shorter one that ends in `:*`. Rejects any other wildcard that would
    /// have to span a colon.
    pub fn parse(text: &str) -> Option<Self> {
        if text == "*" {
            return Some(ResourcePattern::Everything);
        }
        let parts: Vec<&str> = text.splitn(PARTS, ':').collect();
        let is_whole = parts.len() == PARTS || (parts.len() > 2 && parts.last() == Some(&"*"));
        if parts[0] != "arn" || !is_whole {
            return None;
        }
        let part = |index: usize| Glob::new(parts.get(index).copied().unwrap_or("*"));
        Some(ResourcePattern::Named { service: part(2), account: part(4), resource: part(5) })
    }

    pub fn matches(&self, requested_service: &str, requested: &Resource<'_>, any_account: bool) -> bool {
        match (self, requested) {
            (ResourcePattern::Everything, _) => true,
            (ResourcePattern::Named { .. }, Resource::Everything) => false,
            (ResourcePattern::Named { service, account, resource }, Resource::Named { account: owner, path }) => {
                service.matches(requested_service)
                    && (any_account || account.matches(&owner.to_string()))
                    && resource.matches(path)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::AccountId;

    fn matches(pattern: &str, path: &str) -> bool {
        let requested = Resource::Named { account: AccountId::parse("000000000042").expect("twelve digits"), path };
        ResourcePattern::parse(pattern)
            .unwrap_or_else(|| panic!("{pattern} is a pattern"))
            .matches("kinesis", &requested, false)
    }

    #[test]
    fn a_stream_matches_in_every_region_and_partition() {
        for pattern in [
            "*",
            "arn:aws:kinesis:us-east-1:000000000042:stream/orders",
            "arn:aws-cn:kinesis:cn-north-1:000000000042:stream/orders",
            "arn:aws:kinesis:*:*:stream/ord*",
            "arn:aws:kinesis:*:*:*",
            "arn:aws:kinesis:*",
            "arn:aws:*",
        ] {
            assert!(matches(pattern, "stream/orders"), "{pattern}");
        }
        for pattern in [
            "arn:aws:kinesis:us-east-1:000000000043:stream/orders",
            "arn:aws:kinesis:us-east-1:000000000042:stream/order",
            "arn:aws:s3:::orders",
            "arn:aws:s3:*",
        ] {
            assert!(!matches(pattern, "stream/orders"), "{pattern}");
        }
    }

    #[test]
    fn a_consumer_matches_by_its_stream_and_its_name() {
        let consumer = "stream/orders/consumer/audit:1742000000";
        assert!(matches("arn:aws:kinesis:*:*:stream/orders/consumer/audit:*", consumer));
        assert!(matches("arn:aws:kinesis:*:*:stream/orders*", consumer));
        assert!(!matches("arn:aws:kinesis:*:*:stream/orders", consumer));
        assert!(!matches("arn:aws:kinesis:*:*:stream/orders/consumer/audit:1742000001", consumer));
    }

    #[test]
    fn a_malformed_pattern_is_rejected() {
        for text in
            ["", "orders", "arn:aws:*:stream/orders", "arn:aws:kinesis:*:stream/*", "stream:aws:kinesis:a:b:c", "arn:*"]
        {
            assert_eq!(ResourcePattern::parse(text), None, "{text}");
        }
    }

    #[test]
    fn only_a_bare_star_matches_calls_without_a_resource() {
        let matches = |pattern| {
            ResourcePattern::parse(pattern).expect("a pattern").matches("kinesis", &Resource::Everything, true)
        };
        assert!(matches("*") && !matches("arn:aws:kinesis:*:*:*"));
    }

    #[test]
    fn parts_of_an_arn_are_compared_one_by_one() {
        let user = "arn:aws:iam::000000000042:user/team/a:b";
        let matches = |pattern| ArnPattern::parse(pattern).expect("a pattern").matches(user);
        assert!(matches("*") && matches(user) && matches("arn:aws:iam::*:user/team/*") && matches("arn:*:iam:*:*:*"));
        assert!(!matches("arn:aws:iam:*:*:role/*") && !matches("arn:aws:iam::00000000004:user/*"));
        assert_eq!(ArnPattern::parse("arn:aws:iam::user/a"), None);
        assert!(!ArnPattern::parse("*").expect("a pattern").matches("no arn"));
    }
}
