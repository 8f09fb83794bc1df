//! AWS's error codes. Each API frontend maps them to its wire format.

use anabranch_types::Reason;
use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

macro_rules! error_codes {
    ($($(#[$doc:meta])* $code:ident = ($name:literal, $status:literal);)*) => {
        /// An error code that AWS clients recognize.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum ErrorCode { $($(#[$doc])* $code,)* }

        impl ErrorCode {
            /// The `__type` that clients compare.
            pub const fn name(self) -> &'static str {
                match self { $(ErrorCode::$code => $name,)* }
            }

            /// The HTTP status in the AWS protocol.
            pub const fn http_status(self) -> u16 {
                match self { $(ErrorCode::$code => $status,)* }
            }

            /// Every code, for tables in docs and tests.
            pub const ALL: &'static [ErrorCode] = &[$(ErrorCode::$code,)*];
        }
    };
}

// Source: AWS API model (exceptions, all 400 unless noted) and recorded responses.
error_codes! {
    /// The caller is not authorized.
    AccessDenied = ("AccessDeniedException", 400);
    /// No replica can read the next records of a shard. AWS has no such code. It is a client error, because SDKs retry
    /// server errors and may hide their message, and KCL moves its position after some of the codes that it knows.
    CorruptRecords = ("CorruptRecordsException", 400);
    /// A dry run passed its checks.
    DryRunOperation = ("DryRunOperationException", 400);
    /// The iterator is older than five minutes.
    ExpiredIterator = ("ExpiredIteratorException", 400);
    /// The page token is older than five minutes.
    ExpiredNextToken = ("ExpiredNextTokenException", 400);
    ExpiredToken = ("ExpiredTokenException", 400);
    /// The call failed internally and can be retried.
    InternalFailure = ("InternalFailure", 500);
    IncompleteSignature = ("IncompleteSignatureException", 400);
    /// A value breaks a rule that only the service can check.
    InvalidArgument = ("InvalidArgumentException", 400);
    /// The signature does not match, or has the wrong date or scope.
    InvalidSignature = ("InvalidSignatureException", 400);
    /// The service has no access to the key.
    KmsAccessDenied = ("KMSAccessDeniedException", 400);
    KmsDisabled = ("KMSDisabledException", 400);
    /// The key's state does not allow its use.
    KmsInvalidState = ("KMSInvalidStateException", 400);
    /// There is no such key.
    KmsNotFound = ("KMSNotFoundException", 400);
    /// The account has not subscribed to the key service.
    KmsOptInRequired = ("KMSOptInRequired", 400);
    /// The key service is throttling calls.
    KmsThrottling = ("KMSThrottlingException", 400);
    /// A worker of a consumer group no longer holds its lease or its membership. Only gRPC returns it.
    LeaseLost = ("LeaseLostException", 400);
    /// An account quota is exceeded.
    LimitExceeded = ("LimitExceededException", 400);
    /// The request is unsigned.
    MissingAuthenticationToken = ("MissingAuthenticationTokenException", 400);
    /// A writer sent a number that it had promised not to send again. Only gRPC returns it.
    NumberSettled = ("NumberSettledException", 400);
    /// A record's shard lacks some of the hash keys that its producer requires. Only gRPC returns it.
    OutsideShard = ("OutsideShardException", 400);
    /// A shard's rate is exceeded. The message names the rate and the retry delay.
    ProvisionedThroughputExceeded = ("ProvisionedThroughputExceededException", 400);
    /// The body exceeds the server's limit.
    RequestEntityTooLarge = ("RequestEntityTooLargeException", 413);
    /// The stream exists already, or is not in a state that allows the call.
    ResourceInUse = ("ResourceInUseException", 400);
    /// The stream or shard does not exist.
    ResourceNotFound = ("ResourceNotFoundException", 400);
    /// The body cannot be decoded, or a member has the wrong type.
    Serialization = ("SerializationException", 400);
    /// The call is valid, but this node cannot serve it now.
    ServiceUnavailable = ("ServiceUnavailable", 503);
    /// The access key is not known.
    UnrecognizedClient = ("UnrecognizedClientException", 400);
    /// The operation is not implemented.
    UnknownOperation = ("UnknownOperationException", 400);
    /// A value breaks a constraint of the API model.
    Validation = ("ValidationException", 400);
}

impl ErrorCode {
    /// Whether the caller lacks a right, or its credentials are no longer valid.
    pub const fn is_denial(self) -> bool {
        matches!(self, ErrorCode::AccessDenied | ErrorCode::ExpiredToken | ErrorCode::UnrecognizedClient)
    }
}

/// A rejected or failed call. Messages never contain record data or secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    /// The code that clients compare.
    pub code: ErrorCode,
    /// The text, byte-exact where clients or test suites compare it.
    pub message: Cow<'static, str>,
    /// The delay after which a retry can succeed, if known.
    pub retry_after: Option<Duration>,
    /// Only gRPC and the admin API send it, because the bodies of the AWS APIs stay as AWS has them.
    pub reason: Option<Reason>,
}

impl ApiError {
    /// An error without a retry delay.
    pub fn new(code: ErrorCode, message: impl Into<Cow<'static, str>>) -> Self {
        ApiError { code, message: message.into(), retry_after: None, reason: None }
    }

    pub fn about(self, reason: Reason) -> Self {
        ApiError { reason: Some(reason), ..self }
    }

    pub fn with_retry_after(self, retry_after: Duration) -> Self {
        ApiError { retry_after: Some(retry_after), ..self }
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code.name(), self.message)
    }
}

impl std::error::Error for ApiError {}
