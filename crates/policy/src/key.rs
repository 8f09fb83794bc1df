//! What a condition compares: a key, and its value in a request.
//!
//! Source: IAM user guide, global condition context keys.

use crate::request::{Request, Resource, user_arn};
use crate::time;
use anabranch_types::TagKey;
use std::borrow::Cow;

/// A key whose value is known here, or known to be absent.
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
    /// Said of calls that a service of AWS makes for somebody. There are none.
    ByService,
    /// Said of sessions, networks and organisations, which no call here has: as in a call that a user of AWS
    /// makes with an access key.
    Absent,
}

/// Keys of one name, in small letters.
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

/// What keys begin with that no call here has, in small letters.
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
    /// Reads a key, in whatever case; none when its value would have to be known here and is not.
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

    /// The key's value in a request; none where the request has none.
    pub fn value<'a>(&self, request: &'a Request<'_>) -> Option<Cow<'a, str>> {
        Some(match self {
            Key::PrincipalArn => user_arn(request.account, request.user).into(),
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
