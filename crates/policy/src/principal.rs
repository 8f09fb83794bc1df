//! Whom a resource policy means.

use crate::document::Effect;
use crate::request::Request;
use anabranch_types::AccountId;

/// One who is named by a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Principal {
    /// An account as a whole.
    Account(AccountId),
    /// A user of an account.
    User(AccountId, String),
    /// A role or a session, which nobody here is.
    Role,
}

impl Principal {
    /// Reads an account's number or the ARN of an account, a user or a role; none for anything else, also for
    /// patterns. Source: IAM user guide, Principal.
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

    /// Whether the statement is about the caller. To allow something to an account leaves it to the account
    /// whom to allow it, by identity policies; to deny it takes it from all of its users. Source: IAM user guide,
    /// Principal, on account principals.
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
