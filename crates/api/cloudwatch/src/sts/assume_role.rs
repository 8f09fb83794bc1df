//! AssumeRole and AssumeRoleWithWebIdentity.

use super::WITH_WEB_IDENTITY;
use crate::fault::Fault;
use crate::input::Input;
use crate::value::Value;
use anabranch_service::audit::{Entry, Outcome};
use anabranch_service::{AssumeError, AssumeRole, Grant, RequestContext, RoleService, Session};
use anabranch_types::Timestamp;
use http::StatusCode;

pub(super) fn serve(
    roles: &dyn RoleService,
    action: &str,
    input: &Input<'_>,
    context: &RequestContext,
    now: Timestamp,
) -> Result<Value, Fault> {
    // Ignoring one of these could grant more than the caller expects. SDKs send empty lists.
    input.get("PolicyArns").list(usize::MAX, |item| item.not_served("managed session policies"))?;
    input.get("Tags").list(usize::MAX, |item| item.not_served("session tags"))?;
    input.get("SerialNumber").not_served("MFA")?;
    input.get("SourceIdentity").not_served("source identities")?;
    let request = AssumeRole {
        role_arn: input.get("RoleArn").text()?,
        session_name: input.get("RoleSessionName").text()?,
        duration_seconds: input.get("DurationSeconds").optional(Input::positive_integer)?,
        external_id: input.get("ExternalId").optional(Input::text)?,
        policy: input.get("Policy").optional(Input::text)?,
        web_identity_token: (action == WITH_WEB_IDENTITY).then(|| input.get("WebIdentityToken").text()).transpose()?,
        now,
    };
    let Grant { access_key, secret_key, token, session, web_identity } = assume(roles, action, &request, context)?;
    let credentials = Value::map([
        ("AccessKeyId", access_key.as_str().into()),
        ("SecretAccessKey", secret_key.as_str().into()),
        ("SessionToken", token.as_str().into()),
        ("Expiration", Value::Time(session.expires)),
    ]);
    let arn = session.arn(context.region.partition(), context.account);
    let web = web_identity.as_ref();
    Ok(Value::map([
        ("Credentials", credentials),
        ("AssumedRoleUser", Value::map([("Arn", arn.as_str().into()), ("AssumedRoleId", user_id(&session))])),
        ("SubjectFromWebIdentityToken", web.map(|web| web.subject.clone()).into()),
        ("Audience", web.map(|web| web.audience.clone()).into()),
        ("Provider", web.map(|web| web.provider.clone()).into()),
    ]))
}

/// Starts the session, and writes the outcome to the audit log.
fn assume(
    roles: &dyn RoleService,
    action: &str,
    request: &AssumeRole<'_>,
    context: &RequestContext,
) -> Result<Grant, Fault> {
    let name = format!("sts:{action}");
    let mut entry = Entry::new(context, &name, request.role_arn.splitn(6, ':').nth(5).unwrap_or("*"));
    match roles.assume_role(context, request) {
        Ok(grant) => {
            entry.caller = grant.web_identity.as_ref().map(|web| web.subject.clone());
            let detail = format!("session {} with access key {}", grant.session.name, grant.access_key);
            entry.about(detail).finish(Outcome::Succeeded);
            Ok(grant)
        }
        Err(error) => {
            let outcome = match error {
                AssumeError::Denied(_) => Outcome::Denied,
                AssumeError::InvalidToken(_) | AssumeError::ExpiredToken => Outcome::Unauthenticated,
                _ => Outcome::Failed,
            };
            let fault = fault(action, error);
            entry.finish(outcome(fault.code));
            Err(fault)
        }
    }
}

pub(super) fn user_id(session: &Session) -> Value {
    format!("{}:{}", session.role, session.name).as_str().into()
}

fn fault(action: &str, error: AssumeError) -> Fault {
    match error {
        // A version without roles returns this code too, and the agent relies on it.
        AssumeError::NoRoles => Fault::new(
            "InvalidAction",
            format_args!("This cluster has no roles. Add one to its users file to use sts:{action}."),
        ),
        AssumeError::InvalidParameter(message) => Fault::new("ValidationError", message),
        AssumeError::InvalidPolicy(message) => Fault::new("MalformedPolicyDocument", message),
        AssumeError::InvalidToken(cause) => {
            Fault::new("InvalidIdentityToken", format_args!("The web identity token is invalid: {cause}."))
        }
        AssumeError::ExpiredToken => Fault::new("ExpiredTokenException", "The web identity token has expired."),
        AssumeError::NoIssuerKeys => {
            Fault::new("IDPCommunicationError", "The node has no keys of the token's issuer yet; see its log.")
        }
        AssumeError::Denied(message) => Fault { status: StatusCode::FORBIDDEN, ..Fault::new("AccessDenied", message) },
    }
}
