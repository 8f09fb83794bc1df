//! The users file: who may call beside the node's own credentials, and what each of them may do.
//!
//! It is a file of its own because it may change while the node runs: the node looks at it again and again, and goes on
//! with what it last understood.

use super::{ConfigError, Credential, Violation};
use crate::file_watch::ChangeDetector;
use anabranch_policy::Policy;
use serde::Deserialize;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The most that is read of the file: thousands of users with policies of their own.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Somebody who may call.
#[derive(Debug, Clone)]
pub struct User {
    /// The name in the user's ARN, and in the certificate of a client that comes with one.
    pub name: Arc<str>,
    /// What the user may do; none for everything.
    pub policies: Option<Arc<[Policy]>>,
    /// What the user signs with; none for who comes with a certificate only.
    pub keys: Vec<Credential>,
}

/// The file's keys, as they are written.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawUsersFile {
    #[serde(default)]
    users: Vec<RawUser>,
    #[serde(default)]
    policies: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawUser {
    name: String,
    policies: Option<Vec<String>>,
    #[serde(default)]
    keys: Vec<Credential>,
}

/// The file as it was seen last.
#[derive(Debug)]
pub struct UsersFile {
    path: PathBuf,
    /// The node's own credentials, whose access keys nobody else can have.
    own: Vec<Credential>,
    seen: ChangeDetector<Result<String, ErrorKind>>,
}

impl UsersFile {
    /// The file at `path`, which was not looked at yet.
    pub fn new(path: &Path, own: &[Credential]) -> Self {
        UsersFile { path: path.to_owned(), own: own.to_vec(), seen: ChangeDetector::default() }
    }

    /// Who the users are: at the first look, and whenever two looks in a row have found the same that is not as
    /// before.
    pub fn poll(&mut self) -> Option<Result<Vec<User>, ConfigError>> {
        let read = read(&self.path);
        if !self.seen.is_new(read.as_ref().map(String::clone).map_err(io::Error::kind)) {
            return None;
        }
        Some(match read {
            Ok(text) => users(&self.path, &text, &self.own),
            Err(source) => Err(ConfigError::Unreadable { path: self.path.clone(), source }),
        })
    }
}

fn read(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_string(&mut text)?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::new(ErrorKind::FileTooLarge, format!("it has more than {FILE_BYTES_MAX} bytes")));
    }
    Ok(text)
}

/// Reads `text`, the content of the file at `path`.
fn users(path: &Path, text: &str, own: &[Credential]) -> Result<Vec<User>, ConfigError> {
    let raw: RawUsersFile = toml::from_str(text).map_err(|error| ConfigError::from_parse_error(path, text, &error))?;
    let to_error = |violation: Violation| ConfigError::from_violation(path, text, &violation);
    let mut policies = BTreeMap::new();
    for (name, policy) in &raw.policies {
        let rule = |error| Cow::Owned(format!("{name}: {error}"));
        let read = Policy::of_identity(policy);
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
        let policies = user.policies.as_ref().map(|names| names.iter().map(named).collect::<Result<Arc<[_]>, _>>());
        users.push(User { name: user.name.as_str().into(), policies: policies.transpose()?, keys: user.keys.clone() });
    }
    Ok(users)
}

/// What no other user can have.
struct UsedNames<'a> {
    names: BTreeSet<&'a str>,
    keys: BTreeSet<&'a str>,
}

impl<'a> UsedNames<'a> {
    /// Whether the user can be, beside those before.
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
                let rule = "access_key must be 1 to 128 of [A-Za-z0-9_], and unique beside those of the configuration";
                return Err(("users.keys", Cow::Borrowed(rule)));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
