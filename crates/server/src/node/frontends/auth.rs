//! Who may call: the node's own credentials, and the users of a file that may change while it runs.

use crate::config::{Access, ConfigError, Credential, NodeConfig, User, UsersFile};
use crate::file_watch;
use crate::metrics;
use anabranch_api::{Principal, Proof};
use anabranch_aws_api::{Credentials, SecretKey, Verification};
use anabranch_gateway::{Everybody, Identities, Identity};
use anabranch_runtime::Env;
use arc_swap::ArcSwap;
use std::collections::HashMap;
use std::sync::Arc;

/// Everybody whom a server lets in. Asked with every call, it answers without a lock.
pub(super) struct Callers {
    /// Those of the configuration: they may do everything.
    own: HashMap<String, SecretKey>,
    /// Those of the users file.
    users: ArcSwap<Users>,
}

/// The users of the file, as they are asked for.
#[derive(Default)]
struct Users {
    /// Whether there is a file at all: then who comes with a certificate is one of its users or nobody.
    has_file: bool,
    by_name: HashMap<Arc<str>, Identity>,
    keys: HashMap<String, (SecretKey, Identity)>,
}

impl Users {
    fn new(users: Vec<User>) -> Self {
        let mut known = Users { has_file: true, ..Users::default() };
        for User { name, policies, keys } in users {
            let identity = Identity { user: Arc::clone(&name), policies };
            let key = |key: Credential| (key.access_key, (SecretKey::new(key.secret_key.expose()), identity.clone()));
            known.keys.extend(keys.into_iter().map(key));
            known.by_name.insert(name, identity);
        }
        known
    }
}

/// Who may call a node of this configuration, how they prove it, and the file to be followed.
pub(super) struct AuthConfig {
    pub verification: Verification,
    pub identities: Arc<dyn Identities>,
    pub watched_users: Option<(Arc<Callers>, UsersFile)>,
}

impl AuthConfig {
    /// `dev` takes any credentials in good form, `server` those it was given.
    ///
    /// # Errors
    /// [`ConfigError`] for a users file that cannot be used: there is none to go on with.
    pub fn of(config: &NodeConfig) -> Result<Self, ConfigError> {
        let own = match &config.access {
            Access::Anyone => {
                let identities = Arc::new(Everybody);
                return Ok(AuthConfig { verification: Verification::FormOnly, identities, watched_users: None });
            }
            Access::Credentials(own) => own,
        };
        let mut file = config.users_file.as_deref().map(|path| UsersFile::new(path, own));
        let users = file.as_mut().and_then(UsersFile::poll).transpose()?;
        let users = ArcSwap::from_pointee(users.map(Users::new).unwrap_or_default());
        let own = own.iter().map(|one| (one.access_key.clone(), SecretKey::new(one.secret_key.expose()))).collect();
        let callers = Arc::new(Callers { own, users });
        Ok(AuthConfig {
            verification: Verification::Full(Arc::clone(&callers) as _),
            identities: Arc::clone(&callers) as _,
            watched_users: file.map(|file| (callers, file)),
        })
    }
}

impl Callers {
    /// Goes by what `file` says from now on, whenever it says something else that can be understood.
    pub async fn watch(self: Arc<Self>, file: UsersFile, env: Env) {
        metrics::users_file_rejected(false);
        file_watch::watch(file, UsersFile::poll, |users| self.apply(users), env).await;
    }

    fn apply(&self, users: Result<Vec<User>, ConfigError>) {
        metrics::users_file_rejected(users.is_err());
        match users {
            Ok(users) => {
                tracing::info!(users = users.len(), "the users file has changed and is in force");
                self.users.store(Arc::new(Users::new(users)));
            }
            Err(error) => tracing::error!(%error, "the users file cannot be used: the users before it stay"),
        }
    }
}

impl Credentials for Callers {
    fn secret(&self, access_key: &str) -> Option<SecretKey> {
        let of_user = || self.users.load().keys.get(access_key).map(|(secret, _)| secret.clone());
        self.own.get(access_key).cloned().or_else(of_user)
    }

    fn is_operator(&self, access_key: &str) -> bool {
        self.identify(&Principal::of_access_key(access_key)).is_some_and(|identity| identity.policies.is_none())
    }
}

impl Identities for Callers {
    fn identify(&self, principal: &Principal) -> Option<Identity> {
        let (name, users) = (&principal.access_key, self.users.load());
        let unrestricted = || Identity { user: Arc::clone(name), policies: None };
        match principal.proof {
            Proof::Signature if self.own.contains_key(&**name) => Some(unrestricted()),
            Proof::Signature => users.keys.get(&**name).map(|(_, identity)| identity.clone()),
            Proof::Certificate if users.has_file => users.by_name.get(name).cloned(),
            Proof::Certificate => Some(unrestricted()),
            Proof::Nothing => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::EXAMPLE;
    use std::path::Path;

    const USERS: &str =
        "policies = { none = '{\"Statement\": {\"Effect\": \"Deny\", \"Action\": \"*\", \"Resource\": \"*\"}}' }
        [[users]]\nname = \"alice\"\npolicies = [\"none\"]\nkeys = [{ access_key = \"A1\", secret_key = \"x\" }]
        [[users]]\nname = \"root\"\nkeys = [{ access_key = \"R1\", secret_key = \"y\" }]";

    fn auth_config(users_file: Option<&Path>) -> AuthConfig {
        let example = NodeConfig::from_toml(Path::new("node.toml"), EXAMPLE).expect("the example");
        AuthConfig::of(&NodeConfig { users_file: users_file.map(Path::to_owned), ..example }).expect("users")
    }

    /// Whether somebody is known, and then whether by a policy.
    fn identify(identities: &dyn Identities, name: &str, proof: Proof) -> Option<(String, bool)> {
        let principal = Principal { proof, ..Principal::of_access_key(name) };
        identities.identify(&principal).map(|identity| (identity.user.to_string(), identity.policies.is_some()))
    }

    #[test]
    fn without_a_users_file_everybody_who_is_let_in_may_do_everything() {
        let identities = auth_config(None).identities;
        assert_eq!(identify(&*identities, "anabranch", Proof::Signature), Some(("anabranch".to_owned(), false)));
        assert_eq!(identify(&*identities, "any name", Proof::Certificate), Some(("any name".to_owned(), false)));
        assert_eq!(identify(&*identities, "other", Proof::Signature), None);
        assert_eq!(identify(&*identities, "anabranch", Proof::Nothing), None);
    }

    #[test]
    fn users_are_known_by_their_keys_and_by_their_certificates_and_operate_without_policies_only() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let path = scratch.path().join("users.toml");
        std::fs::write(&path, USERS).expect("written");
        let AuthConfig { identities, watched_users, .. } = auth_config(Some(&path));
        assert_eq!(identify(&*identities, "A1", Proof::Signature), Some(("alice".to_owned(), true)));
        assert_eq!(identify(&*identities, "alice", Proof::Certificate), Some(("alice".to_owned(), true)));
        assert_eq!(identify(&*identities, "alice", Proof::Signature), None, "a name is no access key");
        assert_eq!(identify(&*identities, "A1", Proof::Certificate), None, "an access key is no name");
        let (callers, _) = watched_users.expect("a file");
        let operators = ["anabranch", "R1", "A1", "other"].map(|key| callers.is_operator(key));
        assert_eq!(operators, [true, true, false, false]);
        assert!(callers.secret("A1").is_some() && callers.secret("alice").is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_file_is_in_force_and_a_broken_one_changes_nothing() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let path = scratch.path().join("users.toml");
        std::fs::write(&path, USERS).expect("written");
        let (callers, mut file) = auth_config(Some(&path)).watched_users.expect("a file");
        let mut poll = || (0..2).filter_map(|_| file.poll()).for_each(|users| callers.apply(users));
        std::fs::write(&path, "users = [").expect("written");
        poll();
        assert!(callers.secret("A1").is_some());
        std::fs::write(&path, USERS.replace("A1", "A2")).expect("written");
        poll();
        assert!(callers.secret("A1").is_none() && callers.secret("A2").is_some());
        std::fs::remove_file(&path).expect("removed");
        poll();
        assert!(callers.secret("A2").is_some());
    }
}
