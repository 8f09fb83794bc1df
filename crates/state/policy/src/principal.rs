//! The principals of a resource policy or a trust policy.

use crate::document::Effect;
use crate::request::Request;
use anabranch_types::AccountId;

/// A principal that a statement names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Principal {
    Account(AccountId),
    User(AccountId, String),
    /// All sessions of a role, or only those with the given name.
    Role(AccountId, String, Option<String>),
    /// The web identities of a provider.
    Federated(String),
    /// A caller from GetFederationToken, which is not served.
    FederatedUser,
}

impl Principal {
    /// Parses an account id, or the ARN of an account, user or role. Wildcards are rejected. Source: IAM user guide,
    /// Principal.
    pub fn parse(text: &str) -> Option<Self> {
        if let Some(account) = AccountId::parse(text) {
            return Some(Principal::Account(account));
        }
        let parts: Vec<&str> = text.splitn(6, ':').collect();
        let ["arn", partition, service, "", account, who] = parts[..] else { return None };
        let account =
            AccountId::parse(account).filter(|_| partition.starts_with("aws") && !text.contains(['*', '?']))?;
        let (kind, name) = who.split_once('/').unwrap_or((who, ""));
        match (service, kind) {
            ("iam", "root") if who == "root" => Some(Principal::Account(account)),
            ("iam", "user") if !name.is_empty() => Some(Principal::User(account, name.to_owned())),
            ("iam", "role") if !name.is_empty() => {
                Some(Principal::Role(account, name.rsplit('/').next()?.to_owned(), None))
            }
            ("sts", "assumed-role") if !name.is_empty() => {
                let (role, session) =
                    name.split_once('/').map_or((name, None), |(role, session)| (role, Some(session)));
                Some(Principal::Role(account, role.to_owned(), session.map(str::to_owned)))
            }
            ("sts", "federated-user") if !name.is_empty() => Some(Principal::FederatedUser),
            _ => None,
        }
    }

    /// An `Allow` for an account only delegates the decision to its identity policies, so it matches no caller. A
    /// `Deny` for an account matches all of its users. Source: IAM user guide, Principal, on account principals.
    pub fn applies_to_caller(&self, effect: Effect, request: &Request<'_>, any_account: bool) -> bool {
        let is_own = |account: &AccountId| any_account || *account == request.account;
        if let Some(web) = request.web_identity() {
            return matches!(self, Principal::Federated(provider) if *provider == web.provider);
        }
        match self {
            Principal::Account(account) => effect == Effect::Deny && is_own(account),
            Principal::User(account, name) => is_own(account) && name == request.user && request.session.is_none(),
            Principal::Role(account, role, name) => request.session.is_some_and(|session| {
                is_own(account) && *role == session.role && name.as_ref().is_none_or(|name| *name == session.name)
            }),
            Principal::Federated(_) | Principal::FederatedUser => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_users_and_roles_are_read_and_nothing_else() {
        let account = AccountId::parse("000000000042").expect("twelve digits");
        for text in ["000000000042", "arn:aws:iam::000000000042:root"] {
            assert_eq!(Principal::parse(text), Some(Principal::Account(account)), "{text}");
        }
        let user = Principal::User(account, "team/alice".to_owned());
        assert_eq!(Principal::parse("arn:aws:iam::000000000042:user/team/alice"), Some(user));
        for text in ["arn:aws:iam::000000000042:role/reader", "arn:aws:sts::000000000042:assumed-role/reader/me"] {
            let session = text.ends_with("/me").then(|| "me".to_owned());
            assert_eq!(Principal::parse(text), Some(Principal::Role(account, "reader".to_owned(), session)), "{text}");
        }
        for text in [
            "",
            "*",
            "42",
            "alice",
            "arn:aws:iam::42:root",
            "arn:aws:iam::000000000042:user/",
            "arn:aws:iam::000000000042:user/*",
            "arn:aws:iam::000000000042:root/x",
            "arn:aws:iam::000000000042:group/all",
            "arn:aws:iam:eu-west-1:000000000042:root",
            "arn:aws:s3:::bucket",
        ] {
            assert_eq!(Principal::parse(text), None, "{text}");
        }
    }
}
