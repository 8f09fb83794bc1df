//! The caller and the parameters that accompany every request.

use crate::{SecretKey, Session};
use anabranch_memory::Outflow;
use anabranch_types::{AccountId, HashKeyRange, Monotonic, RecordId, Region, RequestId, StreamUid, WriterId};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The caller, as authenticated by the API frontend. It implies no permissions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// The access key id, or the name in the client certificate. Never the secret.
    pub access_key: Arc<str>,
    pub auth_method: AuthMethod,
    /// Where the request comes from.
    pub origin: Origin,
    /// Set if the access key is temporary.
    pub session: Option<Arc<Session>>,
    /// The secret that the caller proved to have. Its open calls end once the access key has another.
    pub key: Option<SecretKey>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthMethod {
    /// By the secret of an access key: a SigV4 signature, or Basic credentials in gRPC.
    Signature,
    /// By a certificate from a trusted authority.
    Certificate,
    /// Not at all, because the server accepts any credentials or none.
    Anonymous,
}

/// The connection that a request came on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Origin {
    /// The peer's address, if known. It may be a proxy's.
    pub address: Option<IpAddr>,
    pub is_tls: bool,
}

impl Principal {
    /// A caller that signed with `access_key`, with an unknown origin.
    pub fn of_access_key(access_key: impl Into<Arc<str>>) -> Self {
        Principal {
            access_key: access_key.into(),
            auth_method: AuthMethod::Signature,
            origin: Origin::default(),
            session: None,
            key: None,
        }
    }

    /// A caller without credentials.
    pub fn anonymous(origin: Origin) -> Self {
        Principal { auth_method: AuthMethod::Anonymous, origin, ..Principal::of_access_key("anonymous") }
    }

    /// The name of the caller's role or user, or else its access key. `None` if the caller is not authenticated.
    pub fn user(&self) -> Option<Arc<str>> {
        let user = || user_name(&self.access_key, self.key.as_ref(), self.session.as_deref());
        (self.auth_method != AuthMethod::Anonymous).then(user)
    }
}

/// The name of the role or user that has these credentials, or else `access_key`.
pub fn user_name(access_key: &str, key: Option<&SecretKey>, session: Option<&Session>) -> Arc<str> {
    let role = session.map(|session| session.role.as_str());
    role.or_else(|| key?.user()).unwrap_or(access_key).into()
}

/// The identities of a put's records, by which a client's retry is recognised (I13).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Numbering {
    /// They have none, so a retry stores them again.
    #[default]
    None,
    /// The call is their writer, and their positions are their numbers.
    ByPosition(WriterId),
    /// The same, in a call that its SDK marks as a retry. An earlier attempt may have stored the records.
    ByPositionAgain(WriterId),
    /// One per record.
    Given(Arc<[RecordId]>),
}

/// A request's id, caller and deadline. It is passed to every operation.
#[derive(Debug, Clone)]
pub struct RequestContext {
    /// Returned as `x-amzn-RequestId`. Internal retries keep it (I12).
    pub request_id: RequestId,
    pub principal: Principal,
    /// The account whose resources the request addresses.
    pub account: AccountId,
    /// The region in the signature's scope. Returned ARNs contain it.
    pub region: Region,
    /// The time after which the response is useless.
    pub deadline: Monotonic,
    /// Only PutRecord and PutRecords use it.
    pub numbering: Numbering,
    /// The hash keys that a record's shard must have, by the record's position in a PutRecords.
    pub spans: BTreeMap<usize, HashKeyRange>,
    /// The stream that a Produce call is bound to. Another stream of its name is then not found.
    pub stream_uid: Option<StreamUid>,
    /// That of the client's call. Only the reads of a shard use it.
    pub outflow: Option<Outflow>,
}

impl RequestContext {
    /// The account that an ARN with the account `written` refers to. For an anonymous caller this is always the
    /// context's account, because AWS client libraries fill in the account of whichever credentials they find.
    pub fn account_of(&self, written: AccountId) -> AccountId {
        if self.principal.auth_method == AuthMethod::Anonymous { self.account } else { written }
    }
}
