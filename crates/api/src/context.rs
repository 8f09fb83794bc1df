//! What accompanies every request through the house.

use anabranch_types::{AccountId, Region, RequestId};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// Who makes a request, as the door has found out. What they may do is not said here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// The access key id, never the secret; of a client with a certificate, the name in it.
    pub access_key: Arc<str>,
    /// How that was proved.
    pub auth_method: AuthMethod,
    /// Where the request comes from.
    pub origin: Origin,
}

/// How a client has shown who it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthMethod {
    /// By a signature with the access key.
    Signature,
    /// By a certificate of an authority that the server trusts.
    Certificate,
    /// It has not, and did not have to: any credentials pass, or none.
    Anonymous,
}

/// The connection that a request came on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Origin {
    /// Its other end, where that is known: a client's, or that of a proxy before it.
    pub address: Option<IpAddr>,
    /// Whether it is encrypted.
    pub is_tls: bool,
}

impl Principal {
    /// Who signs with `access_key`, from nowhere in particular.
    pub fn of_access_key(access_key: impl Into<Arc<str>>) -> Self {
        Principal { access_key: access_key.into(), auth_method: AuthMethod::Signature, origin: Origin::default() }
    }
}

/// One request's identity and limits. Passed to every call down the walk.
#[derive(Debug, Clone)]
pub struct RequestContext {
    /// Printed as `x-amzn-RequestId`; stays the same through internal retries (I12).
    pub request_id: RequestId,
    /// Who asks.
    pub principal: Principal,
    /// The account whose streams are meant.
    pub account: AccountId,
    /// The region of the signature's scope; it is part of printed ARNs.
    pub region: Region,
    /// Time since node start (`Clock::monotonic`) after which the answer is of no use.
    pub deadline: Duration,
}

impl RequestContext {
    /// The account that is meant by `written`, the one of an ARN in the request. Who did not have to prove who they are
    /// mean this context's: producers and consumers of AWS write the account of whatever credentials they find.
    pub fn account_of(&self, written: AccountId) -> AccountId {
        if self.principal.auth_method == AuthMethod::Anonymous { self.account } else { written }
    }
}
