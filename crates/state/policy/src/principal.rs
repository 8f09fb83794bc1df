//! The principals of a resource policy.

use crate::document::Effect;
use crate::request::Request;
use anabranch_types::AccountId;

/// A principal that a statement names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Principal {
    Account(AccountId),
    User(AccountId, String),
    /// A role or a session. No caller is one.
    Role,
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
            ("iam", "role") | ("sts", "assumed-role" | "federated-user") if !name.is_empty() => Some(Principal::Role),
            _ => None,
        }
    }

    /// An `Allow` for an account only delegates the decision to its identity policies, so it matches no caller. A
    /// `Deny` for an account matches all of its users. Source: IAM user guide, Principal, on account principals.
    pub fn applies_to_caller(&self, effect: Effect, request: &Request<'_>) -> bool {
        match self {
            Principal::Account(account) => effect == Effect::Deny && *account == request.account,
            Principal::User(account, name) => *account == request.account && name == request.user,
            Principal::Role => false,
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
            assert_eq!(Principal::parse(text), Some(Principal::Role), "{text}");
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
