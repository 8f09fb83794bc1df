//! A parsed policy and its evaluation.

use crate::arn::ResourcePattern;
use crate::condition::Condition;
use crate::document::{self, Effect, Kind, Names, RawStatement};
use crate::error::InvalidPolicy;
use crate::glob::Glob;
use crate::key::Key;
use crate::principal::Principal;
use crate::relevance::{is_relevant, is_relevant_resource};
use crate::request::Request;
use crate::resource_rules::{self, RESOURCE_POLICY_BYTES_MAX};
use crate::trust_rules;
use crate::variable::Alternatives;

/// A parsed policy. The order of its statements is irrelevant.
#[derive(Debug, Clone, PartialEq)]
pub struct Policy {
    statements: Vec<Statement>,
    /// The number of each relevant `Allow` that is omitted, from 1, and the reason.
    pub(crate) omitted: Vec<(usize, InvalidPolicy)>,
}

// The numbers in conditions are finite.
impl Eq for Policy {}

/// Applies to a request that matches all of its elements.
#[derive(Debug, Clone, PartialEq)]
struct Statement {
    effect: Effect,
    /// `None` in an identity policy, which applies to its holder.
    principals: Option<Vec<Principal>>,
    actions: Actions,
    /// `None` in a resource policy, which applies to its resource.
    resources: Option<Alternatives<ResourcePattern>>,
    conditions: Vec<Condition>,
}

/// Matches if any pattern does or, if negated, none.
#[derive(Debug, Clone, PartialEq)]
struct Actions {
    is_negated: bool,
    patterns: Vec<Glob>,
}

/// The result of evaluating one policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// A statement denies the request, which overrides all others.
    Denied,
    /// A statement allows it and none denies it.
    Allowed,
    /// No statement applies.
    NotApplicable,
}

impl Policy {
    /// Parses an identity policy. It omits the statements of other services, and each `Allow` with an unsupported
    /// condition key or variable.
    ///
    /// # Errors
    /// [`InvalidPolicy`] if any other part is malformed or unsupported.
    pub fn parse_identity(text: &str) -> Result<Self, InvalidPolicy> {
        let mut policy = Policy { statements: Vec::new(), omitted: Vec::new() };
        for (number, raw) in (1..).zip(document::parse(text, Kind::Identity)?).filter(|(_, raw)| is_relevant(raw)) {
            let effect = raw.effect;
            match Statement::from_identity(raw) {
                Ok(statement) => policy.statements.push(statement),
                Err(fault @ (InvalidPolicy::Key(_) | InvalidPolicy::Variable(_))) if effect == Effect::Allow => {
                    policy.omitted.push((number, fault));
                }
                Err(fault) => return Err(fault),
            }
        }
        Ok(policy)
    }

    /// Parses and validates a new policy for the resource `arn`. `actions` are those that the resource can share.
    ///
    /// # Errors
    /// [`InvalidPolicy`] for everything that AWS rejects, and for unsupported features.
    pub fn validate_resource(text: &str, arn: &str, actions: &[&str]) -> Result<Self, InvalidPolicy> {
        if text.is_empty() || text.len() > RESOURCE_POLICY_BYTES_MAX {
            return Err(InvalidPolicy::Size);
        }
        let statements = document::parse(text, Kind::Resource)?;
        resource_rules::check(&statements, arn, actions)?;
        Policy::of_statements(statements)
    }

    /// Parses a resource policy that is already attached.
    ///
    /// # Errors
    /// [`InvalidPolicy`] only for a text that [`Policy::validate_resource`] would reject.
    pub fn parse_resource(text: &str) -> Result<Self, InvalidPolicy> {
        Policy::of_statements(document::parse(text, Kind::Resource)?)
    }

    /// Parses the trust policy of a role. `providers` are the issuers that it may name.
    ///
    /// # Errors
    /// [`InvalidPolicy`] if any part is malformed or unsupported, or admits an issuer's tokens whatever their subject.
    pub fn parse_trust(text: &str, providers: &[&str]) -> Result<Self, InvalidPolicy> {
        let mut statements = Vec::new();
        for raw in document::parse(text, Kind::Trust)? {
            let principals = Some(trust_rules::principals(&raw, providers)?);
            let RawStatement { effect, actions, conditions, .. } = raw;
            statements.push(Statement { effect, principals, actions: globs(&actions), resources: None, conditions });
        }
        Ok(Policy { statements, omitted: Vec::new() })
    }

    /// Whether the decision on `action` can depend on the resource's tags.
    pub fn tests_resource_tags(&self, action: &str) -> bool {
        self.naming(action).flat_map(|one| &one.conditions).any(|one| matches!(one.key, Key::ResourceTag(_)))
    }

    pub(crate) fn can_allow(&self, action: &str) -> bool {
        self.naming(action).any(|one| one.effect == Effect::Allow)
    }

    pub(crate) fn always_denies(&self, action: &str) -> bool {
        let is_all = |set: &Alternatives<_>| !set.is_negated && set.fixed.contains(&ResourcePattern::Everything);
        self.naming(action).any(|one| {
            one.effect == Effect::Deny && one.conditions.is_empty() && one.resources.as_ref().is_some_and(is_all)
        })
    }

    /// The conditions of each `Deny` that names the request's action and resource.
    pub(crate) fn denial_conditions(&self, request: &Request<'_>) -> impl Iterator<Item = &[Condition]> {
        let denials =
            self.naming(request.action).filter(|one| one.effect == Effect::Deny && one.names_resource(request));
        denials.map(|one| one.conditions.as_slice())
    }

    fn naming(&self, action: &str) -> impl Iterator<Item = &Statement> {
        self.statements.iter().filter(move |one| one.actions.has(action))
    }

    /// Whether an `Allow` applies to the caller or to its whole account.
    pub(crate) fn admits(&self, request: &Request<'_>) -> bool {
        self.statements.iter().any(|one| one.effect == Effect::Allow && one.applies_to(request, Effect::Deny))
    }

    fn of_statements(statements: Vec<RawStatement>) -> Result<Self, InvalidPolicy> {
        let statements = statements.into_iter().map(Statement::from_resource).collect::<Result<_, _>>()?;
        Ok(Policy { statements, omitted: Vec::new() })
    }

    pub(crate) fn evaluate(&self, request: &Request<'_>) -> Verdict {
        let mut verdict = Verdict::NotApplicable;
        for statement in self.statements.iter().filter(|statement| statement.applies_to(request, statement.effect)) {
            match statement.effect {
                Effect::Deny => return Verdict::Denied,
                Effect::Allow => verdict = Verdict::Allowed,
            }
        }
        verdict
    }
}

impl Statement {
    fn from_identity(raw: RawStatement) -> Result<Self, InvalidPolicy> {
        let RawStatement { effect, actions, resources, conditions, fault, .. } = raw;
        if let Some(fault) = fault {
            return Err(fault);
        }
        let names = resources.names.into_iter().filter(|name| is_relevant_resource(name));
        let resources =
            Some(Alternatives::new(names, resources.is_negated, ResourcePattern::parse, InvalidPolicy::Resource)?);
        Ok(Statement { effect, principals: None, actions: globs(&actions), resources, conditions })
    }

    fn from_resource(raw: RawStatement) -> Result<Self, InvalidPolicy> {
        let RawStatement { effect, principals, actions, conditions, .. } = raw;
        let names = principals.iter().flat_map(|(_, names)| names);
        let principals: Vec<Principal> =
            names.map(|name| Principal::parse(name).ok_or(InvalidPolicy::Principal)).collect::<Result<_, _>>()?;
        if principals.is_empty() {
            return Err(InvalidPolicy::Principal);
        }
        Ok(Statement { effect, principals: Some(principals), actions: globs(&actions), resources: None, conditions })
    }

    fn names_resource(&self, request: &Request<'_>) -> bool {
        self.resources.as_ref().is_none_or(|set| {
            let any_account = self.effect.restricts(set.is_negated);
            let matches =
                |pattern: &ResourcePattern| pattern.matches(request.service(), &request.resource, any_account);
            set.has(request, self.effect, ResourcePattern::parse, matches)
        })
    }

    /// Matches the principals as a statement with `effect` does.
    fn applies_to(&self, request: &Request<'_>, effect: Effect) -> bool {
        let applies_to_caller = |principals: &Vec<Principal>| {
            principals
                .iter()
                .any(|principal| principal.applies_to_caller(effect, request, self.effect.restricts(false)))
        };
        self.actions.has(request.action)
            && self.names_resource(request)
            && self.principals.as_ref().is_none_or(applies_to_caller)
            && self.conditions.iter().all(|condition| condition.holds(request, self.effect))
    }
}

fn globs(actions: &Names) -> Actions {
    Actions { is_negated: actions.is_negated, patterns: actions.names.iter().map(|name| Glob::new(name)).collect() }
}

impl Actions {
    fn has(&self, action: &str) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches_ignore_case(action)) != self.is_negated
    }
}
