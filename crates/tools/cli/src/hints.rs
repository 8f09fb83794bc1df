//! The remedy that a data command prints after an error.

use crate::temporary;
use anabranch_client::ErrorKind::{self, Denied, InUse, NotFound, Throttled, TimedOut, Unavailable, UnknownOutcome};
use anabranch_client::{Error, Reason};
use std::sync::OnceLock;

/// The region of the command's signatures. It replaces `{region}` in a hint.
static REGION: OnceLock<String> = OnceLock::new();

/// What selects a hint among those for one kind of error.
enum Sign {
    About(Reason),
    /// The TLS library gives only a message.
    Contains(&'static [&'static str]),
    Code(Option<&'static str>),
    Any,
}

/// The first row that matches applies.
const HINTS: &[(&[ErrorKind], Sign, &str)] = &[
    (
        &[NotFound],
        Sign::About(Reason::ConsumerGroup),
        "`anabranch consumer ls STREAM` lists the groups, and `anabranch consume` creates one",
    ),
    (
        &[NotFound],
        Sign::About(Reason::Table),
        "a KCL application's lease table has its name by default. `aws dynamodb list-tables` lists the tables",
    ),
    (
        &[InUse],
        Sign::About(Reason::KclApplication),
        "`anabranch consumer describe STREAM APPLICATION --kcl` shows the owners of its leases",
    ),
    (
        &[NotFound],
        Sign::About(Reason::Stream),
        "`anabranch stream ls` lists the streams, and `anabranch stream create NAME` creates one",
    ),
    (
        &[NotFound, InUse],
        Sign::About(Reason::QueueOrChannel),
        "`anabranch queue ls` and `anabranch channel ls` list the queues and channels",
    ),
    (&[NotFound, InUse], Sign::Any, "`anabranch stream describe STREAM` shows the status and the shards"),
    (
        &[Denied],
        Sign::About(Reason::OperatorRequired),
        "no policy can allow this. Use a key with full access, or a user or role with operator = true and no session policy",
    ),
    (&[Denied], Sign::About(Reason::TlsRequired), "use an https:// endpoint with the TLS port, which is usually 4568"),
    (&[Denied], Sign::Code(Some("AccessDeniedException")), "use an access key whose policies allow this action"),
    (
        &[Denied],
        Sign::About(Reason::RoleNotAssumed),
        "check the credentials or the token, and the role's trust policy in the users file",
    ),
    (
        &[Denied],
        Sign::Any,
        "check the key, which comes from --profile or else AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. The signature \
         names {region}, which AWS_REGION changes. AWS_PROFILE has no effect",
    ),
    (
        &[Unavailable],
        Sign::Contains(&["HTTP/2 was not negotiated", "NoApplicationProtocol"]),
        "this server lacks HTTP/2, so it is not an Anabranch node. Use the URL of a node, or of a proxy for gRPC",
    ),
    (
        &[Unavailable],
        Sign::Contains(&["certificate expired", "certificate not valid yet"]),
        "renew the server's certificate, or correct this machine's clock",
    ),
    (
        &[Unavailable],
        Sign::Contains(&["certificate"]),
        "give the server's certificate authority with --ca-file, and use a host name that its certificate has",
    ),
    (
        &[Unavailable, UnknownOutcome],
        Sign::Code(None),
        "check --endpoint or ANABRANCH_ENDPOINT, including http or https. A load balancer needs a ready node, and \
         `anabranch dev` starts a local one",
    ),
    (
        &[Unavailable, UnknownOutcome, TimedOut],
        Sign::Any,
        "`anabranch health` checks the cluster, and `anabranch stream describe STREAM` shows the load",
    ),
    (&[Throttled], Sign::Any, "run the command again later"),
];

pub(crate) fn note_region(region: &str) {
    REGION.get_or_init(|| format!("the region {region}"));
}

pub(crate) fn of(error: &Error) -> Option<String> {
    template(error).map(|text| text.replace("{region}", REGION.get().map_or("a region", String::as_str)))
}

fn template(error: &Error) -> Option<&'static str> {
    // These are about the server's master keys, whatever their kind.
    if temporary::is_key_unavailable(error) {
        return Some(
            "every gateway needs that master key, enabled, in its key file (--key-file). The server's log has the cause",
        );
    }
    let text = error.to_string();
    let is_shown = |sign: &Sign| match sign {
        Sign::About(reason) => error.reason() == Some(*reason),
        Sign::Contains(phrases) => phrases.iter().any(|phrase| text.contains(phrase)),
        Sign::Code(code) => error.code() == *code,
        Sign::Any => true,
    };
    HINTS.iter().find(|(kinds, sign, _)| kinds.contains(&error.kind()) && is_shown(sign)).map(|row| row.2)
}
