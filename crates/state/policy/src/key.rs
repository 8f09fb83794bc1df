//! Condition keys and their values in a request.
//!
//! Source: IAM user guide, global condition context keys.

use crate::arn::COMMON_PARTITION;
use crate::request::{Request, Resource, user_arn};
use crate::time;
use anabranch_types::TagKey;
use std::borrow::Cow;

/// A supported condition key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Key {
    PrincipalArn,
    PrincipalAccount,
    PrincipalType,
    Username,
    SourceIp,
    SecureTransport,
    CurrentTime,
    EpochTime,
    RequestedRegion,
    ResourceAccount,
    ResourceTag(TagKey),
    /// Whether an AWS service makes the call. Always false.
    ByService,
    /// A key about sessions, VPCs or organisations. It is always absent, as in an AWS call with a user's access key.
    Absent,
}

/// Keys with a fixed name, in lower case.
const NAMED: [(&str, Key); 12] = [
    ("aws:principalarn", Key::PrincipalArn),
    ("aws:principalaccount", Key::PrincipalAccount),
    ("aws:principaltype", Key::PrincipalType),
    ("aws:username", Key::Username),
    ("aws:sourceip", Key::SourceIp),
    ("aws:securetransport", Key::SecureTransport),
    ("aws:currenttime", Key::CurrentTime),
    ("aws:epochtime", Key::EpochTime),
    ("aws:requestedregion", Key::RequestedRegion),
    ("aws:resourceaccount", Key::ResourceAccount),
    ("aws:viaawsservice", Key::ByService),
    ("aws:principalisawsservice", Key::ByService),
];

/// The prefixes of keys that are always absent, in lower case.
const ABSENT: [&str; 15] = [
    "aws:calledvia",
    "aws:federatedprovider",
    "aws:multifactorauth",
    "aws:principalorg",
    "aws:principalservicename",
    "aws:principaltag/",
    "aws:referer",
    "aws:resourceorg",
    "aws:sourceaccount",
    "aws:sourcearn",
    "aws:sourceidentity",
    "aws:sourceorg",
    "aws:sourcevpc",
    "aws:tokenissuetime",
    "aws:vpcsourceip",
];

impl Key {
    /// Parses a key, ignoring case. Returns `None` if it is unsupported.
    pub fn parse(text: &str) -> Option<Self> {
        let name = text.to_ascii_lowercase();
        if let Some((_, key)) = NAMED.into_iter().find(|(named, _)| *named == name) {
            return Some(key);
        }
        if name.starts_with("aws:resourcetag/") {
            let (_, tag) = text.split_once('/')?;
            return TagKey::new(tag).ok().map(Key::ResourceTag);
        }
        ABSENT.into_iter().any(|absent| name.starts_with(absent)).then_some(Key::Absent)
    }

    pub fn value<'a>(&self, request: &'a Request<'_>) -> Option<Cow<'a, str>> {
        Some(match self {
            Key::PrincipalArn => user_arn(COMMON_PARTITION, request.account, request.user).into(),
            Key::PrincipalAccount => request.account.to_string().into(),
            Key::PrincipalType => "User".into(),
            Key::Username => request.user.into(),
            Key::SourceIp => request.source.address?.to_string().into(),
            Key::SecureTransport => boolean(request.source.is_tls),
            Key::CurrentTime => time::print(request.now).into(),
            Key::EpochTime => request.now.as_secs().to_string().into(),
            Key::RequestedRegion => request.region.as_str().into(),
            Key::ResourceAccount => match request.resource {
                Resource::Everything => return None,
                Resource::Named { account, .. } => account.to_string().into(),
            },
            Key::ResourceTag(tag) => request.tag(tag)?.into(),
            Key::ByService => boolean(false),
            Key::Absent => return None,
        })
    }
}

fn boolean(holds: bool) -> Cow<'static, str> {
    if holds { "true".into() } else { "false".into() }
}
