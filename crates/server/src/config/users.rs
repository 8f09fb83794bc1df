//! The users file: additional users and roles, their keys and their policies.
//!
//! It is separate from the configuration because the node reloads it while running. If a new version is invalid, the
//! node keeps the last valid one.

mod digest;
mod roles;

use super::typed_files::read_text;
use super::{Access, ConfigError, Credential, NodeConfig, Secret, Violation};
use crate::file_watch::ChangeDetector;
use anabranch_catalog::EXPLICIT_OPERATORS_LEVEL;
use anabranch_gateway::served_actions;
use anabranch_policy::{Policy, identity_warnings};
use anabranch_sessions::{Directory, IssuerConfig};
use anabranch_types::AccountId;
use serde::Deserialize;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const OPERATOR_RULE: &str = "an operator has full access, so it cannot have policies";

/// A user in the users file.
#[derive(Debug, Clone)]
pub struct User {
    /// The name in the user's ARN and client certificate.
    pub name: Arc<str>,
    /// The user's policies. `None` allows everything.
    pub policies: Option<Arc<[Policy]>>,
    /// Whether it has neither `policies` nor `operator`. It then has no rights, or below feature level 30 all.
    pub is_implicit_operator: bool,
    /// The user's access keys. Empty for a user who only has a certificate.
    pub keys: Vec<Credential>,
}

/// One valid version of the users file.
#[derive(Debug, Default)]
pub struct UsersAndRoles {
    pub users: Vec<User>,
    pub directory: Directory,
    /// Equal for files with the same entries. It depends on the secrets, so never show it.
    pub digest: u64,
}

/// The file as it is deserialized.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawUsersFile {
    #[serde(default)]
    users: Vec<RawUser>,
    #[serde(default)]
    policies: BTreeMap<String, String>,
    #[serde(default)]
    roles: Vec<roles::RawRole>,
    #[serde(default)]
    issuers: Vec<IssuerConfig>,
    #[serde(default)]
    session_keys: Vec<Secret>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawUser {
    name: String,
    policies: Option<Vec<String>>,
    operator: Option<bool>,
    #[serde(default)]
    keys: Vec<Credential>,
}

impl RawUser {
    fn is_implicit_operator(&self) -> bool {
        self.policies.is_none() && self.operator.is_none()
    }
}

/// Polls the users file for changes.
#[derive(Debug)]
pub struct UsersFile {
    path: PathBuf,
    /// The credentials in the configuration. Users cannot reuse their access keys.
    own: Vec<Credential>,
    seen: ChangeDetector<Result<String, ErrorKind>>,
}

impl UsersFile {
    /// Creates a poller for the file at `path`. Does not read it yet.
    pub fn new(path: &Path, own: &[Credential]) -> Self {
        UsersFile { path: path.to_owned(), own: own.to_vec(), seen: ChangeDetector::default() }
    }

    /// Returns the users on the first poll, and whenever two consecutive polls find the same changed contents.
    pub fn poll(&mut self) -> Option<Result<UsersAndRoles, ConfigError>> {
        let read = read_text(&self.path);
        if !self.seen.is_new(read.as_ref().map(String::clone).map_err(io::Error::kind)) {
            return None;
        }
        Some(match read {
            Ok(text) => users(&self.path, &text, &self.own),
            Err(source) => Err(ConfigError::Unreadable { path: self.path.clone(), source }),
        })
    }

    /// Describes each doubtful secret and policy of a cluster with `account`, in the version of the file that
    /// [`UsersFile::poll`] last returned. Each warning is one line.
    pub fn warnings(&self, account: AccountId) -> Vec<String> {
        let Some(Ok(text)) = self.seen.current() else { return Vec::new() };
        let Ok(raw) = toml::from_str::<RawUsersFile>(text) else { return Vec::new() };
        let path = self.path.display();
        let served = served_actions();
        let keys = raw.users.iter().flat_map(|user| &user.keys).filter_map(Credential::warning);
        let mut lines: Vec<_> = keys.map(|warning| format!("{path}: {warning}")).collect();
        lines.extend(raw.users.iter().filter(|user| user.is_implicit_operator()).map(|RawUser { name, .. }| {
            format!(
                "{path}: the user {name} has no policies, so it has no rights from feature level \
                 {EXPLICIT_OPERATORS_LEVEL}. Give it policies, or operator = true once no node is older than 0.8.0"
            )
        }));
        for (name, policy) in &raw.policies {
            let warnings = identity_warnings(policy, account, &served);
            lines.extend(warnings.iter().map(|warning| format!("{path}: policy {name:?}: {warning}")));
        }
        lines.extend(roles::warnings(&raw, &self.own, account).iter().map(|warning| format!("{path}: {warning}")));
        lines
    }
}

/// Reads the users file of `config`, if it has one, and returns its [warnings](UsersFile::warnings).
///
/// # Errors
/// [`ConfigError`] if the file is unreadable or invalid.
pub fn users_file_warnings(config: &NodeConfig) -> Result<Vec<String>, ConfigError> {
    let (Access::Credentials(own), Some(path)) = (&config.access, &config.users_file) else { return Ok(Vec::new()) };
    let mut file = UsersFile::new(path, own);
    file.poll().transpose()?;
    Ok(file.warnings(config.account))
}

/// Parses `text`, the contents of the file at `path`.
fn users(path: &Path, text: &str, own: &[Credential]) -> Result<UsersAndRoles, ConfigError> {
    let raw: RawUsersFile = toml::from_str(text).map_err(|error| ConfigError::from_parse_error(path, text, &error))?;
    let to_error = |violation: Violation| ConfigError::from_violation(path, text, &violation);
    let mut policies = BTreeMap::new();
    for (name, policy) in &raw.policies {
        let rule = |error| Cow::Owned(format!("{name}: {error}"));
        let read = Policy::parse_identity(policy);
        policies.insert(
            name,
            read.map_err(|error| to_error(Violation { key: "policies", element: 0, rule: rule(error) }))?,
        );
    }
    let mut taken = UsedNames { names: BTreeSet::new(), keys: own.iter().map(|own| own.access_key.as_str()).collect() };
    let mut users = Vec::new();
    for (element, user) in raw.users.iter().enumerate() {
        taken.check(user).map_err(|(key, rule)| to_error(Violation { key, element, rule }))?;
        let named = |name: &String| {
            let rule = || Cow::Owned(format!("there is no policy {name:?}"));
            policies
                .get(name)
                .cloned()
                .ok_or_else(|| to_error(Violation { key: "users.policies", element, rule: rule() }))
        };
        let policies = user.policies.iter().flatten().map(named).collect::<Result<Arc<[_]>, _>>()?;
        let is_operator = user.operator == Some(true);
        if is_operator && !policies.is_empty() {
            return Err(to_error(Violation { key: "users.operator", element, rule: OPERATOR_RULE.into() }));
        }
        users.push(User {
            name: user.name.as_str().into(),
            policies: (!is_operator).then_some(policies),
            is_implicit_operator: user.is_implicit_operator(),
            keys: user.keys.clone(),
        });
    }
    let directory = roles::directory(&raw, &policies).map_err(to_error)?;
    Ok(UsersAndRoles { users, directory, digest: digest::of(text) })
}

/// The user names and access keys that are already in use.
struct UsedNames<'a> {
    names: BTreeSet<&'a str>,
    keys: BTreeSet<&'a str>,
}

impl<'a> UsedNames<'a> {
    /// Checks that the user's name and keys are valid and unused, and records them.
    ///
    /// # Errors
    /// The key and the rule that it breaks.
    fn check(&mut self, user: &'a RawUser) -> Result<(), (&'static str, Cow<'static, str>)> {
        let name = user.name.as_str();
        let fits = (1..=255).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic());
        if !fits || !self.names.insert(name) {
            let rule = "must be 1 to 255 printable ASCII characters without spaces, and unique";
            return Err(("users.name", Cow::Borrowed(rule)));
        }
        for key in &user.keys {
            if !key.has_valid_access_key() || !self.keys.insert(&key.access_key) {
                let rule = "access_key must be 1 to 128 characters of [A-Za-z0-9_], and unique across this file and the configuration";
                return Err(("users.keys", Cow::Borrowed(rule)));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
