//! What is asked, by whom and how: everything that a policy can look at.

use anabranch_types::{AccountId, Region, TagKey, TagValue, Tags, Timestamp};
use std::net::IpAddr;

/// One call before it is carried out.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    /// Such as `kinesis:PutRecords`.
    pub action: &'a str,
    /// What it is about.
    pub resource: Resource<'a>,
    /// The account of the caller.
    pub account: AccountId,
    /// The caller's name in it.
    pub user: &'a str,
    /// The region that the caller has signed for.
    pub region: &'a Region,
    /// Where the call comes from.
    pub source: Source,
    /// When it came.
    pub now: Timestamp,
    /// The tags of the stream or the consumer that it is about; none where there is none such.
    pub tags: Option<&'a Tags>,
}

/// What a call is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    /// No stream in particular.
    Everything,
    /// A stream or a consumer.
    Named {
        /// The owner.
        account: AccountId,
        /// What follows the account in its ARN: `stream/<name>`, for a consumer with
        /// `/consumer/<name>:<creation, seconds>`.
        path: &'a str,
    },
}

/// Where a call comes from, as far as is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Source {
    /// The other end of the connection.
    pub address: Option<IpAddr>,
    /// Whether the connection is encrypted.
    pub is_tls: bool,
}

/// The ARN of a user.
pub fn user_arn(account: AccountId, user: &str) -> String {
    format!("arn:aws:iam::{account}:user/{user}")
}

impl Request<'_> {
    /// The value of the tag that a condition calls `key`: IAM does not tell small letters from capitals there. Of
    /// several such tags, the one that is spelled alike. Source: IAM user guide, aws:ResourceTag.
    pub(crate) fn tag(&self, key: &TagKey) -> Option<&str> {
        let tags = self.tags?;
        let alike = || tags.iter().find(|(own, _)| own.as_str().eq_ignore_ascii_case(key.as_str()));
        tags.get(key).or_else(|| alike().map(|(_, value)| value)).map(TagValue::as_str)
    }
}
