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
    RequestTag(TagKey),
    TagKeys,
    /// AWS has no such key.
    ConsumerGroup,
    PassedToService,
    /// Whether an AWS service makes the call. Always false.
    ByService,
    TokenIssueTime,
    FederatedProvider,
    ExternalId,
    RoleSessionName,
    /// The `sub` claim in a token of this provider.
    Subject(String),
    /// The `aud` claim in a token of this provider.
    Audience(String),
    /// A key about MFA, VPCs or organisations. It is always absent, as in an AWS call with a user's access key.
    Absent,
}

/// Keys with a fixed name, in lower case.
const NAMED: [(&str, Key); 17] = [
    ("aws:tagkeys", Key::TagKeys),
    ("kinesis:consumergroup", Key::ConsumerGroup),
    ("iam:passedtoservice", Key::PassedToService),
    ("aws:tokenissuetime", Key::TokenIssueTime),
    ("aws:federatedprovider", Key::FederatedProvider),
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
const ABSENT: [&str; 13] = [
    "aws:calledvia",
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
        if let Some(tag) = name.strip_prefix("aws:requesttag/").filter(|tag| !tag.contains("${")) {
            return TagKey::new(tag).ok().map(Key::RequestTag);
        }
        ABSENT.into_iter().any(|absent| name.starts_with(absent)).then_some(Key::Absent)
    }

    /// Parses a key that only trust policies support.
    pub fn parse_trust(text: &str) -> Option<Self> {
        let (prefix, name) = text.rsplit_once(':')?;
        match (prefix.eq_ignore_ascii_case("sts"), name.to_ascii_lowercase().as_str()) {
            (true, "externalid") => Some(Key::ExternalId),
            (true, "rolesessionname") => Some(Key::RoleSessionName),
            (false, "sub") => Some(Key::Subject(prefix.to_owned())),
            (false, "aud") => Some(Key::Audience(prefix.to_owned())),
            _ => None,
        }
    }

    pub fn has_account(&self) -> bool {
        matches!(self, Key::PrincipalArn | Key::PrincipalAccount | Key::ResourceAccount | Key::FederatedProvider)
    }

    /// A request can have several tags whose keys differ only in case.
    pub fn values<'a>(&'a self, request: &'a Request<'_>) -> impl Iterator<Item = Cow<'a, str>> {
        let added = request.details.added_tags.into_iter().flatten().filter_map(move |(key, value)| match self {
            Key::TagKeys => Some(key.as_str()),
            Key::RequestTag(tag) if tag.as_str().eq_ignore_ascii_case(key.as_str()) => Some(value.as_str()),
            _ => None,
        });
        let removed = request.details.removed_tags.filter(|_| *self == Key::TagKeys).into_iter().flatten();
        added.chain(removed.map(TagKey::as_str)).map(Cow::Borrowed).chain(self.value(request))
    }

    /// The value of a key that has at most one.
    pub fn value<'a>(&self, request: &'a Request<'_>) -> Option<Cow<'a, str>> {
        let account = request.account;
        let web = request.web_identity();
        let has_role = request.session.is_some();
        Some(match self {
            Key::PrincipalArn | Key::PrincipalAccount | Key::PrincipalType | Key::Username if web.is_some() => {
                return None;
            }
            Key::PrincipalArn if has_role => {
                format!("arn:{COMMON_PARTITION}:iam::{account}:role/{}", request.session?.role).into()
            }
            Key::PrincipalType if has_role => "AssumedRole".into(),
            Key::Username if has_role => return None,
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
            Key::TokenIssueTime => time::print(request.session?.issued).into(),
            Key::FederatedProvider => {
                let provider = request.session?.provider.as_ref()?;
                format!("arn:{COMMON_PARTITION}:iam::{account}:oidc-provider/{provider}").into()
            }
            Key::ExternalId => request.assumption?.external_id?.into(),
            Key::RoleSessionName => request.assumption?.session_name.into(),
            Key::Subject(provider) => web.filter(|web| web.provider == *provider)?.subject.as_str().into(),
            Key::Audience(provider) => web.filter(|web| web.provider == *provider)?.audience.as_str().into(),
            Key::ConsumerGroup => request.details.consumer_group?.into(),
            Key::PassedToService => (request.action == "iam:PassRole").then_some("kinesis.amazonaws.com")?.into(),
            Key::Absent | Key::RequestTag(_) | Key::TagKeys => return None,
        })
    }
}

fn boolean(holds: bool) -> Cow<'static, str> {
    if holds { "true".into() } else { "false".into() }
}
