//! A gateway that enforces policies.

use super::identity::{Identities, Identity};
use super::policy_cache::PolicyCache;
use crate::audit;
use crate::gateway::Gateway;
use crate::target::{Found, Target};
use anabranch_policy::{Denial, Details, Request, Resource, Source, decide};
use anabranch_service::audit::Outcome;
use anabranch_service::{ApiError, ErrorCode, Operation, RequestContext, messages};
use anabranch_telemetry::record_stream;
use std::sync::Arc;

/// Passes a call to its gateway if policies allow it.
#[derive(Clone)]
pub struct AuthorizedGateway {
    pub(super) gateway: Gateway,
    pub(super) identities: Arc<dyn Identities>,
    policies: Arc<PolicyCache>,
    audits_denials: bool,
}

impl AuthorizedGateway {
    /// Wraps `gateway`, and looks up callers in `identities`.
    pub fn new(gateway: Gateway, identities: Arc<dyn Identities>) -> Self {
        AuthorizedGateway { gateway, identities, policies: Arc::default(), audits_denials: true }
    }

    /// The same gateway for probes of rights, whose denials reject no call and so stay out of the audit log.
    pub(super) fn quiet(&self) -> Self {
        AuthorizedGateway { audits_denials: false, ..self.clone() }
    }

    /// An account's quotas of open shards and of on-demand streams.
    pub fn stream_quotas(&self) -> (u32, u32) {
        (self.gateway.options.shards_max, self.gateway.options.on_demand_streams_max)
    }

    /// Authorizes a call. If no policy applies, this costs two lookups, with no lock or allocation.
    ///
    /// Uses this node's view of the catalog, which lags slightly behind the leader. If the resource is missing from the
    /// view, the view is refreshed first, because the resource may have a policy or tags.
    ///
    /// # Errors
    /// `AccessDenied` with AWS's text, or the operation's own error if the request names no resource.
    /// `InvalidArgument` for an ARN of a region that is not served.
    pub(super) async fn authorize(
        &self,
        context: &RequestContext,
        operation: Operation,
        target: Target<'_>,
    ) -> Result<(), ApiError> {
        self.authorize_with(context, operation.name(), target, Details::default()).await
    }

    /// Authorizes the action `kinesis:OPERATION`, like [`Self::authorize`].
    pub(super) async fn authorize_named(
        &self,
        context: &RequestContext,
        operation: &str,
        target: Target<'_>,
    ) -> Result<(), ApiError> {
        self.authorize_with(context, operation, target, Details::default()).await
    }

    /// Like [`Self::authorize_named`], for a call with parameters that conditions can test.
    pub(super) async fn authorize_with(
        &self,
        context: &RequestContext,
        operation: &str,
        target: Target<'_>,
        details: Details<'_>,
    ) -> Result<(), ApiError> {
        let identity = self.identify(context).inspect_err(|error| {
            self.gateway.audit(context, &format!("kinesis:{operation}"), target).finish(Outcome::of_error(error));
        })?;

        if let (Some(served), Some(arn)) = (&self.gateway.options.region, target.stream_arn())
            && arn.region != *served
        {
            return Err(messages::arn_of_other_region(arn, &arn.region, served));
        }
        if let (Some(served), Some(arn)) = (&self.gateway.options.region, target.attachment_arn())
            && arn.region != *served
        {
            return Err(messages::arn_of_other_region(arn, &arn.region, served));
        }

        if let Some(result) = self.evaluate_in_view(context, operation, &identity, target, details, false) {
            return result;
        }
        self.gateway.refresh().await?;
        self.evaluate_in_view(context, operation, &identity, target, details, true)
            .expect("a fresh view always yields a decision")
    }

    /// Authorizes an action, such as `dynamodb:PutItem`, by the caller's identity policies alone. `path` is
    /// the part of the resource's ARN after the account.
    ///
    /// # Errors
    /// `AccessDenied` with AWS's text.
    pub fn authorize_action(&self, context: &RequestContext, action: &str, path: Option<&str>) -> Result<(), ApiError> {
        self.evaluate(
            context,
            action,
            &self.identify(context)?,
            &path.map_or(Found::Account, Found::Other),
            Details::default(),
        )
    }

    /// Applies an explicit `Deny` of GetRecords on a stream to its queues. A queue's ARN does not name its stream, so
    /// the policy could not cover them otherwise. Call it after authorizing `target`, which brings it into the view.
    pub(super) fn check_read_not_denied(&self, context: &RequestContext, target: Target<'_>) -> Result<(), ApiError> {
        let identity = self.identify(context)?;
        let view = self.gateway.view.load();
        let (Found::Stream { map: Some(map), .. } | Found::Attachment { found: Some((map, _)), .. }) =
            target.find(context, &view.map)?
        else {
            return Ok(());
        };

        let stream = Found::Stream { name: map.stream.name.clone(), map: Some(map) };
        match self.denial(context, "kinesis:GetRecords", &identity, &stream, Details::default())? {
            None | Some((Denial::NotAllowed | Denial::NotAllowedBySession, _)) => Ok(()),
            Some((_, error)) => audit::entry(context, "kinesis:GetRecords", &stream).finish_with(Err(error)),
        }
    }

    pub(super) fn identify(&self, context: &RequestContext) -> Result<Identity, ApiError> {
        self.identities.identify(&context.principal).ok_or_else(messages::unrecognized_client)
    }

    /// Returns `None` if the resource is missing from a view that is not fresh.
    fn evaluate_in_view(
        &self,
        context: &RequestContext,
        operation: &str,
        identity: &Identity,
        target: Target<'_>,
        details: Details<'_>,
        is_fresh: bool,
    ) -> Option<Result<(), ApiError>> {
        let view = self.gateway.view.load();
        let found = match target.find(context, &view.map) {
            Ok(found) if is_fresh || found.is_known() => found,
            Ok(_) => return None,
            Err(error) => return Some(Err(error)),
        };
        if let Some(stream) = found.stream_name() {
            record_stream(stream, None);
        }
        Some(match found.policy() {
            None if identity.policies.is_none() && context.principal.session.is_none() => Ok(()),
            _ => self.evaluate(context, &format!("kinesis:{operation}"), identity, &found, details),
        })
    }

    pub(super) fn evaluate(
        &self,
        context: &RequestContext,
        action: &str,
        identity: &Identity,
        found: &Found<'_>,
        details: Details<'_>,
    ) -> Result<(), ApiError> {
        let Some((_, error)) = self.denial(context, action, identity, found, details)? else { return Ok(()) };
        if self.audits_denials {
            let entry = audit::entry(context, action, found);
            let entry = if let Some(group) = details.consumer_group { entry.about(group) } else { entry };
            entry.finish(Outcome::of_error(&error));
        }
        Err(error)
    }

    /// The reason for a denial, and the error to return. `None` if the action is allowed.
    pub(super) fn denial(
        &self,
        context: &RequestContext,
        action: &str,
        identity: &Identity,
        found: &Found<'_>,
        details: Details<'_>,
    ) -> Result<Option<(Denial, ApiError)>, ApiError> {
        debug_assert!(super::served_actions().iter().any(|served| served == action), "{action} is not listed");
        let account = context.account;
        let region = &context.region;
        let path = found.path();
        let policy = found.policy().map(|policy| self.policies.get(policy)).transpose().map_err(|error| {
            tracing::error!(%error, "cannot parse a resource policy: upgrade this node");
            ApiError::new(ErrorCode::InternalFailure, messages::INTERNAL_FAILURE)
        })?;

        let origin = context.principal.origin;
        let request = Request {
            action,
            resource: path.as_deref().map_or(Resource::Everything, |path| Resource::Named { account, path }),
            account,
            user: &identity.user,
            session: context.principal.session.as_deref(),
            assumption: None,
            region,
            source: Source { address: origin.address, is_tls: origin.is_tls },
            now: self.gateway.now(),
            tags: found.tags(),
            details,
        };

        Ok(decide(identity.policies.as_deref(), policy.as_deref(), &request).err().map(|rejection| {
            let partition = region.partition();
            let user = request.caller_arn();
            let service = request.service();
            let region = if service == "iam" { "" } else { region.as_str() };
            let resource = path
                .as_ref()
                .map_or("*".to_owned(), |path| format!("arn:{partition}:{service}:{region}:{account}:{path}"));
            (rejection, not_authorized(&user, action, &resource, rejection))
        }))
    }
}

/// Source of the reasons: recorded responses of Amazon Kinesis; IAM user guide, access denied messages.
fn not_authorized(user: &str, action: &str, resource: &str, rejection: Denial) -> ApiError {
    match rejection {
        Denial::DeniedByIdentity => {
            messages::not_authorized(user, action, resource, "with an explicit deny in an identity-based policy")
        }
        Denial::DeniedByResource => {
            messages::not_authorized(user, action, resource, "with an explicit deny in a resource-based policy")
        }
        Denial::DeniedBySession => {
            messages::not_authorized(user, action, resource, "with an explicit deny in a session policy")
        }
        Denial::NotAllowedBySession => {
            let reason = format_args!("because no session policy allows the {action} action");
            messages::not_authorized(user, action, resource, reason)
        }
        Denial::NotAllowed => {
            let reason = format_args!("because no identity-based policy allows the {action} action");
            messages::not_authorized(user, action, resource, reason)
        }
    }
}
