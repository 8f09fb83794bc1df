//! Finds the actions, resources and principals of a valid policy that no request can match, and trust policies that
//! admit everyone.
//!
//! They are not errors, because IAM accepts them and a policy may also cover other services. But a `Deny` with a
//! misspelled name denies nothing.

use crate::arn::ResourcePattern;
use crate::document::{self, Kind, RawStatement};
use crate::error::InvalidPolicy;
use crate::glob::Glob;
use crate::policy::Policy;
use crate::principal::Principal;
use crate::trust_rules::open_providers;
use crate::variable::Template;
use anabranch_types::AccountId;

/// The service and the form of every kind of resource, as [`Glob::can_match`] reads it.
const RESOURCE_FORMS: [(&str, &str); 7] = [
    ("iam", "role/N"),
    ("kinesis", "stream/N"),
    ("kinesis", "stream/N/consumer/N:D"),
    // Each H is one digit of the id, so a policy that has a name instead gets a warning.
    ("kinesis", "queue/HHHHHHHHHHHHHHHHHHHHHHHHHHHHHHHH"),
    ("kinesis", "channel/HHHHHHHHHHHHHHHHHHHHHHHHHHHHHHHH"),
    ("dynamodb", "table/N"),
    ("dynamodb", "table/N/index/N"),
];

/// A probable mistake in a policy. The message escapes the text of the policy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Warning {
    /// No served operation needs the action.
    #[error("action {0:?} matches nothing: no operation of this server has that name")]
    Action(String),
    /// The ARN cannot belong to any kind of resource.
    #[error("resource {0:?} matches nothing: no stream, consumer, queue, channel, table or index can have that ARN")]
    Resource(String),
    /// A resource or principal belongs to another account.
    #[error("{name:?} matches nothing: this cluster's account is {own}")]
    Account {
        /// The resource or principal.
        name: String,
        /// The cluster's account.
        own: AccountId,
    },
    #[error("principal {0:?} matches nothing: there is no such role")]
    Role(String),
    #[error("principal {0:?} matches nothing: there is no such user")]
    User(String),
    /// An `Allow` with this number cannot be evaluated.
    #[error("statement {} is skipped and allows nothing: {}", .0, .1.to_string().escape_debug())]
    Omitted(usize, InvalidPolicy),
    #[error("the trust policy admits any subject of {0:?}: narrow the pattern in its condition on sub")]
    AnySubject(String),
}

/// Checks an identity policy of `account`. `served` lists every action that a request can need. An invalid policy has
/// no warnings.
pub fn identity_warnings(text: &str, account: AccountId, served: &[String]) -> Vec<Warning> {
    let omitted = Policy::parse_identity(text).map(|policy| policy.omitted).unwrap_or_default();
    let mut warnings: Vec<_> = omitted.into_iter().map(|(number, fault)| Warning::Omitted(number, fault)).collect();
    for statement in document::parse(text, Kind::Identity).unwrap_or_default() {
        for name in statement.actions.names {
            let pattern = Glob::new(&name);
            if !served.iter().any(|action| pattern.matches_ignore_case(action)) {
                warnings.push(Warning::Action(name));
            }
        }
        let account = (!statement.effect.restricts(statement.resources.is_negated)).then_some(account);
        warnings.extend(statement.resources.names.into_iter().filter_map(|name| resource_warning(name, account)));
    }
    warnings
}

/// `own` is `None` where the account is ignored.
fn resource_warning(name: String, own: Option<AccountId>) -> Option<Warning> {
    let outline = Template::parse(&name).ok()?.outline();
    let ResourcePattern::Named { service, account, resource } = ResourcePattern::parse(&outline)? else { return None };
    if !RESOURCE_FORMS.into_iter().any(|(served, form)| service.matches(served) && resource.can_match(form)) {
        return Some(Warning::Resource(name));
    }
    own.filter(|own| !account.matches(&own.to_string())).map(|own| Warning::Account { name, own })
}

/// Checks the principals of a resource policy in the account `own`. Its actions and its resource need no warnings,
/// because [`crate::Policy::validate_resource`] rejects wrong ones.
pub fn resource_warnings(
    text: &str,
    own: AccountId,
    is_user: impl Fn(&str) -> bool,
    is_role: impl Fn(&str) -> bool,
) -> Vec<Warning> {
    principal_warnings(document::parse(text, Kind::Resource).unwrap_or_default(), own, is_user, is_role)
}

/// Checks the actions and the principals of a trust policy in the account `own`.
pub fn trust_warnings(
    text: &str,
    own: AccountId,
    is_user: impl Fn(&str) -> bool,
    is_role: impl Fn(&str) -> bool,
) -> Vec<Warning> {
    let statements = document::parse(text, Kind::Trust).unwrap_or_default();
    let served = ["sts:AssumeRole", "sts:AssumeRoleWithWebIdentity"];
    let actions = statements.iter().flat_map(|statement| &statement.actions.names);
    let unknown = actions.filter(|name| !served.iter().any(|action| Glob::new(name).matches_ignore_case(action)));
    let mut warnings: Vec<_> = unknown.cloned().map(Warning::Action).collect();
    warnings.extend(statements.iter().flat_map(open_providers).cloned().map(Warning::AnySubject));
    warnings.extend(principal_warnings(statements, own, is_user, is_role));
    warnings
}

fn principal_warnings(
    statements: Vec<RawStatement>,
    own: AccountId,
    is_user: impl Fn(&str) -> bool,
    is_role: impl Fn(&str) -> bool,
) -> Vec<Warning> {
    let names = statements.into_iter().flat_map(|RawStatement { effect, principals, .. }| {
        principals.into_iter().flat_map(|(_, names)| names).map(move |name| (name, effect.restricts(false)))
    });
    let warning = |(name, any_account): (String, bool)| match Principal::parse(&name)? {
        Principal::Account(account) | Principal::User(account, _) | Principal::Role(account, ..)
            if account != own && !any_account =>
        {
            Some(Warning::Account { name, own })
        }
        Principal::Account(_) | Principal::Federated(_) => None,
        Principal::User(_, user) => (!is_user(&user)).then_some(Warning::User(name)),
        Principal::Role(_, role, _) => (!is_role(&role)).then_some(Warning::Role(name)),
        Principal::FederatedUser => Some(Warning::User(name)),
    };
    names.filter_map(warning).collect()
}
