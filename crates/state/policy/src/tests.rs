//! Table-driven tests on whole policy documents.

mod accounts;
mod conditions;
mod evaluation;
mod from_aws;
mod partitions;
mod properties;
mod resource_policies;
mod roles;
mod typed_by_hand;

use crate::*;
use anabranch_types::{AccountId, Region, TagKey, TagValue, Tags, Timestamp};

/// The account of every caller.
const ACCOUNT: &str = "000000000042";
/// 2026-12-18T01:07:00Z.
const NOW: Timestamp = Timestamp::from_millis(1_797_556_020_000);

/// The parts of a request. By default Alice puts records into `orders`, from 203.0.113.7 over TLS.
#[derive(Debug)]
struct Call {
    action: &'static str,
    user: String,
    /// `None` for a call without a resource.
    path: Option<&'static str>,
    region: Region,
    source: Source,
    tags: Tags,
}

fn account() -> AccountId {
    AccountId::parse(ACCOUNT).expect("twelve digits")
}

impl Default for Call {
    fn default() -> Self {
        let tag = (TagKey::new("team").expect("valid"), TagValue::new("Billing").expect("valid"));
        Call {
            action: "kinesis:PutRecords",
            user: "alice".to_owned(),
            path: Some("stream/orders"),
            region: Region::parse("eu-west-1").expect("a region"),
            source: Source { address: Some([203, 0, 113, 7].into()), is_tls: true },
            tags: Tags::from([tag]),
        }
    }
}

impl Call {
    fn request(&self) -> Request<'_> {
        let resource = self.path.map_or(Resource::Everything, |path| Resource::Named { account: account(), path });
        Request {
            action: self.action,
            resource,
            account: account(),
            user: &self.user,
            session: None,
            assumption: None,
            region: &self.region,
            source: self.source,
            now: NOW,
            tags: Some(&self.tags),
            details: Details::default(),
        }
    }

    /// The decision for this call under the given policies.
    fn decide(&self, identity: Option<&[&str]>, resource: Option<&str>) -> Result<(), Denial> {
        let read = |text: &&str| Policy::parse_identity(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        let identity: Option<Vec<Policy>> = identity.map(|texts| texts.iter().map(read).collect());
        let resource =
            resource.map(|text| Policy::parse_resource(text).unwrap_or_else(|error| panic!("{text}: {error}")));
        decide(identity.as_deref(), resource.as_ref(), &self.request())
    }
}

/// An identity policy of one statement.
fn statement(fields: &str) -> String {
    format!(r#"{{"Version": "2012-10-17", "Statement": {{{fields}}}}}"#)
}
