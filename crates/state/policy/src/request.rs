//! The request context that policies are evaluated against.

use crate::session::{Assumption, Session, WebIdentity};
use anabranch_types::{AccountId, Region, TagKey, TagValue, Tags, Timestamp};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// A call to authorize.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    /// Such as `kinesis:PutRecords`.
    pub action: &'a str,
    pub resource: Resource<'a>,
    /// The account of the caller.
    pub account: AccountId,
    /// The caller's user name. It is ignored for a session or a web identity.
    pub user: &'a str,
    pub session: Option<&'a Session>,
    /// Set if the call assumes a role.
    pub assumption: Option<Assumption<'a>>,
    /// The region in the caller's signature.
    pub region: &'a Region,
    /// Where the call comes from.
    pub source: Source,
    pub now: Timestamp,
    /// The resource's tags, if the resource exists.
    pub tags: Option<&'a Tags>,
    pub details: Details<'a>,
}

/// The parameters of a call that conditions can test.
#[derive(Debug, Clone, Copy, Default)]
pub struct Details<'a> {
    pub added_tags: Option<&'a Tags>,
    pub removed_tags: Option<&'a BTreeSet<TagKey>>,
    pub consumer_group: Option<&'a str>,
}

impl<'a> Details<'a> {
    pub fn adding(tags: &'a Tags) -> Self {
        Details { added_tags: Some(tags), ..Details::default() }
    }

    pub fn removing(keys: &'a BTreeSet<TagKey>) -> Self {
        Details { removed_tags: Some(keys), ..Details::default() }
    }

    pub fn of_group(name: &'a str) -> Self {
        Details { consumer_group: Some(name), ..Details::default() }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    /// No stream in particular.
    Everything,
    /// A stream or a consumer.
    Named {
        account: AccountId,
        /// The part of the ARN after the account: `stream/<name>`, followed for a consumer by
        /// `/consumer/<name>:<creation second>`.
        path: &'a str,
    },
}

/// Where a call comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Source {
    /// The peer's address, if known.
    pub address: Option<IpAddr>,
    pub is_tls: bool,
}

pub fn user_arn(partition: &str, account: AccountId, user: &str) -> String {
    format!("arn:{partition}:iam::{account}:user/{user}")
}

impl Request<'_> {
    /// The service in the resource's ARN. Except for a role, it is the prefix of the action.
    pub fn service(&self) -> &str {
        if self.assumption.is_some() { "iam" } else { self.action.split(':').next().unwrap_or_default() }
    }

    /// The ARN of the calling user or session.
    pub fn caller_arn(&self) -> String {
        match self.session {
            Some(session) => session.arn(self.region.partition(), self.account),
            None => user_arn(self.region.partition(), self.account, self.user),
        }
    }

    pub(crate) fn web_identity(&self) -> Option<&WebIdentity> {
        self.assumption?.web_identity
    }

    /// The value of the tag `key`, ignoring case as IAM does. An exact match takes precedence. Source: IAM user guide,
    /// aws:ResourceTag.
    pub(crate) fn tag(&self, key: &TagKey) -> Option<&str> {
        let tags = self.tags?;
        let alike = || tags.iter().find(|(own, _)| own.as_str().eq_ignore_ascii_case(key.as_str()));
        tags.get(key).or_else(|| alike().map(|(_, value)| value)).map(TagValue::as_str)
    }
}
