//! Authenticates a call by its signature, Basic credentials or client certificate.
//!
//! The credentials are those of the AWS APIs. The body is not signed, because it may be a stream.

use crate::options::GrpcOptions;
use anabranch_http::Verifier;
use anabranch_service::{ApiError, AuthMethod, Origin, Principal};
use anabranch_types::{Region, Timestamp};
use http::header::AUTHORIZATION;
use http::request::Parts;
use std::sync::Arc;

/// The region in ARNs if no signature names one.
const REGION_DEFAULT: &str = "us-east-1";

pub(crate) struct Authenticator {
    pub verifier: Verifier,
    /// For callers without a signature.
    region: Region,
}

/// An authenticated caller, and the region of its ARNs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Caller {
    pub principal: Principal,
    pub region: Region,
}

impl Authenticator {
    pub fn new(options: &GrpcOptions) -> Self {
        let default = || Region::parse(REGION_DEFAULT).expect("a region");
        Authenticator {
            verifier: Verifier::new(options.verification.clone(), options.region.clone()),
            region: options.region.clone().unwrap_or_else(default),
        }
    }

    /// A signature or Basic credentials take precedence, and wrong ones are rejected even if the client has a
    /// certificate. Next comes the name in the certificate. If any credentials are accepted, a caller with none is
    /// anonymous.
    ///
    /// # Errors
    /// A signature error, or MissingAuthenticationToken if the caller has no credentials.
    pub fn identify(
        &self,
        parts: &Parts,
        client: Option<&Arc<str>>,
        origin: Origin,
        now: Timestamp,
    ) -> Result<Caller, ApiError> {
        let caller = |access_key: Arc<str>, auth_method, region| Caller {
            principal: Principal { access_key, auth_method, origin, session: None, key: None },
            region,
        };
        if let Some(principal) = self.verifier.verify_basic(parts, origin, now)? {
            return Ok(Caller { principal, region: self.region.clone() });
        }
        let is_signed = parts.headers.contains_key(AUTHORIZATION) || parts.uri.query().is_some();
        match client {
            Some(client) if !is_signed => Ok(caller(Arc::clone(client), AuthMethod::Certificate, self.region.clone())),
            None if !is_signed && self.verifier.accepts_anyone() => {
                Ok(caller(Arc::from("anonymous"), AuthMethod::Anonymous, self.region.clone()))
            }
            Some(_) | None => {
                let signer = self.verifier.verify_unsigned_payload(parts, now)?;
                let (principal, region) = signer.into_caller(origin);
                Ok(Caller { principal, region })
            }
        }
    }
}
