//! Evaluates policies for calls that the console has not made. It never refreshes the view.

use super::authorized_gateway::AuthorizedGateway;
use super::identity::Identity;
use crate::browse;
use crate::target::{Found, Target};
use anabranch_policy::{Denial, Details, is_ever_allowed};
use anabranch_service::{ActionTarget, ApiError, ErrorCode, RequestContext, StreamOverview};
use anabranch_table::Access;

/// A caller with one of these rights can already find out that the stream exists.
const REVEALING_ACTIONS: [&str; 5] = [
    "kinesis:DescribeStream",
    "kinesis:ListShards",
    "kinesis:GetShardIterator",
    "kinesis:PutRecord",
    "kinesis:PutRecords",
];

impl AuthorizedGateway {
    /// Without the right to list streams, a caller sees those that it may use. An explicit `Deny` hides all.
    pub(super) fn visible_streams(&self, context: &RequestContext) -> Result<Vec<StreamOverview>, ApiError> {
        let identity = self.identify(context)?;
        let unlisted =
            match self.denial(context, "kinesis:ListStreams", &identity, &Found::Account, Details::default())? {
                None => None,
                Some((Denial::NotAllowed | Denial::NotAllowedBySession, error)) => Some(error),
                Some((_, error)) => return Err(error),
            };

        let maps = self.gateway.view.load().map.streams_after(context.account, None, usize::MAX).streams;
        let mut streams = Vec::new();
        for map in &maps {
            let found = Found::Stream { name: map.stream.name.clone(), map: Some(map) };
            let may = |action| self.evaluate(context, action, &identity, &found, Details::default()).is_ok();
            let may_describe = may("kinesis:DescribeStreamSummary");
            if unlisted.is_none() || may_describe || REVEALING_ACTIONS.into_iter().any(may) {
                streams.push(browse::overview(map, may_describe));
            }
        }

        match unlisted {
            Some(error) if streams.is_empty() && !may_ever(context, &identity, "kinesis:CreateStream") => Err(error),
            _ => Ok(streams),
        }
    }

    /// # Errors
    /// `AccessDenied` if the call would get it, and `InvalidArgument` for an unknown action.
    pub(super) async fn probe(
        &self,
        context: &RequestContext,
        action: &str,
        target: &ActionTarget,
    ) -> Result<(), ApiError> {
        let identity = self.identify(context)?;
        let unknown = || ApiError::new(ErrorCode::InvalidArgument, "No such action. Reload the page.");
        if !super::served_actions().iter().any(|served| served == action) {
            return Err(unknown());
        }

        let (target, details) = match target {
            ActionTarget::Unnamed if may_ever(context, &identity, action) => return Ok(()),
            ActionTarget::Unnamed => (Target::Account, Details::default()),
            ActionTarget::Stream(name) => (Target::StreamName(name), Details::default()),
            ActionTarget::Group(stream, name) => (Target::StreamName(stream), Details::of_group(name)),
            ActionTarget::Attachment(arn) => (Target::Attachment(arn), Details::default()),
            ActionTarget::Table(table) => {
                let name = action.strip_prefix("dynamodb:");
                let action = Access::ACTIONS.iter().copied().find(|known| Some(*known) == name).ok_or_else(unknown)?;
                return self.authorize_on_tables(context, &[Access { action, table: Some(table), index: None }]).await;
            }
        };

        let view = self.gateway.view.load();
        let found = target.find(context, &view.map)?;
        let is_protected = matches!(&found, Found::Stream { map: Some(map), .. } if map.stream.is_protected);
        if action == "kinesis:UpdateStreamCap" || (action == "kinesis:UpdateStreamProtection" && is_protected) {
            self.check_operator(context, action.trim_start_matches("kinesis:"))?;
        }
        self.evaluate(context, action, &identity, &found, details)
    }
}

fn may_ever(context: &RequestContext, identity: &Identity, action: &str) -> bool {
    let of_session = context.principal.session.as_ref().and_then(|session| session.policy.as_ref());
    is_ever_allowed(identity.policies.as_deref(), of_session, action)
}
