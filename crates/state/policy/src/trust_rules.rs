//! The rules for the statements of a trust policy. They reject mistakes that would admit unintended callers.

use crate::document::{Effect, RawStatement};
use crate::error::InvalidPolicy;
use crate::key::Key;
use crate::principal::Principal;
use std::collections::BTreeSet;

/// Subjects that no policy means to admit: an arbitrary one, and those in the forms of Kubernetes, GitHub and GitLab.
const UNRELATED_SUBJECTS: [&str; 4] = ["~~~~", "system:serviceaccount:~:~", "repo:~/~:~", "project_path:~/~:~"];

/// Checks a statement, and returns its principals. `providers` are the configured issuers.
pub(crate) fn principals(statement: &RawStatement, providers: &[&str]) -> Result<Vec<Principal>, InvalidPolicy> {
    let mut principals = Vec::new();
    let mut named = Vec::new();
    for (kind, names) in &statement.principals {
        for name in names {
            principals.push(match kind.as_str() {
                "AWS" => Principal::parse(name).ok_or(InvalidPolicy::Principal)?,
                "Federated" => {
                    let provider = name.split_once(":oidc-provider/").map_or(name.as_str(), |(_, provider)| provider);
                    named.push(provider);
                    Principal::Federated(provider.to_owned())
                }
                _ => return Err(InvalidPolicy::Principal),
            });
        }
    }
    for &provider in &named {
        if !providers.contains(&provider) {
            return Err(InvalidPolicy::UnknownProvider(provider.to_owned()));
        }
        let subject = Key::Subject(provider.to_owned());
        if statement.effect == Effect::Allow && !statement.conditions.iter().any(|one| one.requires(&subject)) {
            return Err(InvalidPolicy::AnySubject(provider.to_owned()));
        }
    }
    for condition in &statement.conditions {
        if let Key::Subject(provider) | Key::Audience(provider) = &condition.key
            && !named.contains(&provider.as_str())
        {
            return Err(InvalidPolicy::OtherProvider(provider.clone()));
        }
    }
    if principals.is_empty() { Err(InvalidPolicy::Principal) } else { Ok(principals) }
}

/// The issuers for which the statement's conditions on the subject exclude no one.
pub(crate) fn open_providers(statement: &RawStatement) -> BTreeSet<&String> {
    let is_open = |key: &Key| {
        let limits = || statement.conditions.iter().filter(|one| one.requires(key));
        UNRELATED_SUBJECTS.into_iter().any(|subject| limits().all(|one| one.has_pattern_for(subject)))
    };
    let providers = statement.conditions.iter().filter_map(|one| match &one.key {
        Key::Subject(provider) if statement.effect == Effect::Allow && is_open(&one.key) => Some(provider),
        _ => None,
    });
    providers.collect()
}
