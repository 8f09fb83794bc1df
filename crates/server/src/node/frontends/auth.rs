//! Client authentication: the configured credentials, and the users and roles of the reloadable users file.

use crate::commands::warn;
use crate::config::{Access, ConfigError, Credential, NodeConfig, User, UsersAndRoles, UsersFile};
use crate::file_watch;
use crate::metrics;
use anabranch_catalog::EXPLICIT_OPERATORS_LEVEL;
use anabranch_cluster::{UsersFileState, ViewWatch};
use anabranch_gateway::{AllowAll, Identities, Identity};
use anabranch_http::{Credentials, SecretKey, Verification};
use anabranch_policy::{Details, Request, Resource, Source, decide};
use anabranch_runtime::Env;
use anabranch_service::{AssumeError, AssumeRole, AuthMethod, Grant, Principal, RequestContext, RoleService, Session};
use anabranch_sessions::{AnyRole, Directory};
use anabranch_types::{AccountId, Monotonic, Region, Timestamp};
use arc_swap::ArcSwap;
use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// How often the node looks for issuers whose keys are due.
const ISSUER_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// All known callers. Every request looks one up, so reads are lock-free.
pub(super) struct Callers {
    /// The credentials in the configuration. They have full access.
    own: HashMap<String, SecretKey>,
    users: ArcSwap<Users>,
    /// Whether the latest version of the users file is invalid.
    is_file_rejected: AtomicBool,
    account: AccountId,
    /// Whether clients can authenticate with a certificate.
    accepts_certificates: bool,
    /// Set once the catalog is open.
    pub view: OnceLock<ViewWatch>,
}

/// The users file, indexed for lookup.
#[derive(Default)]
struct Users {
    /// Whether a users file is configured. If so, a client certificate must name one of its users.
    has_file: bool,
    by_name: HashMap<Arc<str>, Identity>,
    keys: HashMap<String, (SecretKey, Identity)>,
    implicit_operators: BTreeSet<Arc<str>>,
    directory: Directory,
    digest: u64,
    /// When this version took effect.
    applied: Monotonic,
}

impl Users {
    fn new(
        UsersAndRoles { users, directory, digest }: UsersAndRoles,
        own: &HashMap<String, SecretKey>,
        now: Monotonic,
    ) -> Self {
        let mut known = Users { has_file: true, directory, digest, applied: now, ..Users::default() };
        for User { name, policies, is_implicit_operator, keys } in users {
            known.implicit_operators.extend(is_implicit_operator.then(|| Arc::clone(&name)));
            let identity = Identity { user: Arc::clone(&name), policies };
            let key = |key: Credential| {
                (key.access_key, (SecretKey::of_user(key.secret_key.expose(), Arc::clone(&name)), identity.clone()))
            };
            known.keys.extend(keys.into_iter().filter(|key| !key.is_published()).map(key));
            known.by_name.insert(name, identity);
        }
        for (access_key, secret) in known.keys.iter().map(|(access_key, (secret, _))| (access_key, secret)).chain(own) {
            known.directory.add_access_key(access_key, secret.as_bytes());
        }
        known
    }
}

/// How a node authenticates and identifies its clients, and the users file to watch.
pub(super) struct AuthConfig {
    pub verification: Verification,
    pub identities: Arc<dyn Identities>,
    pub roles: Arc<dyn RoleService>,
    pub watched_users: Option<(Arc<Callers>, UsersFile)>,
}

impl AuthConfig {
    /// `dev` accepts any well-formed signature. `server` accepts only known credentials.
    ///
    /// # Errors
    /// [`ConfigError`] if the users file is invalid. At startup there is no earlier version to fall back on.
    pub fn of(config: &NodeConfig) -> Result<Self, ConfigError> {
        let own = match &config.access {
            Access::Anyone => {
                let identities = Arc::new(AllowAll);
                let roles = Arc::new(AnyRole);
                return Ok(AuthConfig { verification: Verification::FormOnly, identities, roles, watched_users: None });
            }
            Access::Credentials(own) => own,
        };
        let mut file = config.users_file.as_deref().map(|path| UsersFile::new(path, own));
        let account = config.account;
        let users = file.as_mut().and_then(|file| poll_and_warn(file, account)).transpose()?;
        let own = own.iter().filter(|one| !one.is_published());
        let own = own.map(|one| (one.access_key.clone(), SecretKey::new(one.secret_key.expose()))).collect();
        let users =
            ArcSwap::from_pointee(users.map(|file| Users::new(file, &own, Monotonic::ZERO)).unwrap_or_default());
        let accepts_certificates = config.tls.as_ref().is_some_and(|tls| tls.client_authority.is_some());
        let callers = Arc::new(Callers {
            own,
            users,
            is_file_rejected: AtomicBool::new(false),
            account,
            accepts_certificates,
            view: OnceLock::new(),
        });
        Ok(AuthConfig {
            verification: Verification::Full(Arc::clone(&callers) as _),
            identities: Arc::clone(&callers) as _,
            roles: Arc::clone(&callers) as _,
            watched_users: file.map(|file| (callers, file)),
        })
    }
}

/// Polls `file`, and prints the warnings of each valid new version to stderr.
fn poll_and_warn(file: &mut UsersFile, account: AccountId) -> Option<Result<UsersAndRoles, ConfigError>> {
    let users = file.poll()?;
    if users.is_ok() {
        warn(file.warnings(account));
    }
    Some(users)
}

impl Callers {
    /// Applies each valid new version of `file` until the node stops.
    pub async fn watch(self: Arc<Self>, file: UsersFile, env: Env) {
        metrics::users_file_rejected().set(0);
        let poll = |(file, account): &mut (UsersFile, AccountId)| poll_and_warn(file, *account);
        file_watch::watch((file, self.account), poll, |users| self.apply(users, env.clock.monotonic()), env.clone())
            .await;
    }

    /// Keeps the issuers' keys current until the node stops.
    pub async fn refresh_issuers(self: Arc<Self>, env: Env) {
        loop {
            let users = self.users.load_full();
            let failing = users.directory.refresh_keys(env.clock.monotonic()).await;
            metrics::issuers_failing().set(failing as f64);
            env.sleep(ISSUER_POLL_INTERVAL).await;
        }
    }

    /// The version of the users file that is in effect.
    pub fn file_state(&self, now: Monotonic) -> UsersFileState {
        let users = self.users.load();
        let is_rejected = self.is_file_rejected.load(Ordering::Relaxed);
        UsersFileState { digest: users.digest, age: now.saturating_sub(users.applied), is_rejected }
    }

    pub fn implicit_operators(&self) -> Vec<Arc<str>> {
        self.users.load().implicit_operators.iter().cloned().collect()
    }

    /// While a rollback is possible, a user without policies is an operator, because 0.7.0 rejects the key that says so.
    fn at_cluster_level(&self, identity: &Identity, users: &Users) -> Identity {
        let is_older = || self.view.get().is_some_and(|view| view.load().feature_level < EXPLICIT_OPERATORS_LEVEL);
        if users.implicit_operators.contains(&identity.user) && is_older() {
            return Identity { user: Arc::clone(&identity.user), policies: None };
        }
        identity.clone()
    }

    fn apply(&self, users: Result<UsersAndRoles, ConfigError>, now: Monotonic) {
        self.is_file_rejected.store(users.is_err(), Ordering::Relaxed);
        metrics::users_file_rejected().set(u8::from(users.is_err()));
        match users {
            Ok(mut file) => {
                file.directory.inherit_keys(&self.users.load().directory);
                tracing::info!(users = file.users.len(), roles = file.directory.roles.len(), "reloaded the users file");
                self.users.store(Arc::new(Users::new(file, &self.own, now)));
            }
            Err(error) => tracing::error!(%error, "the users file is invalid; keeping the previous users"),
        }
    }
}

impl Credentials for Callers {
    fn secret(&self, access_key: &str) -> Option<SecretKey> {
        let of_user = || self.users.load().keys.get(access_key).map(|(secret, _)| secret.clone());
        self.own.get(access_key).cloned().or_else(of_user)
    }

    fn session(&self, access_key: &str, token: &[u8]) -> Option<(SecretKey, Session)> {
        let (secret, session) = self.users.load().directory.open(access_key, token)?;
        Some((SecretKey::new(secret), session))
    }

    fn is_operator(&self, access_key: &str) -> bool {
        self.identify(&Principal::of_access_key(access_key)).is_some_and(|identity| identity.policies.is_none())
    }

    fn may_list_streams(&self, caller: &Principal, region: &Region, now: Timestamp) -> bool {
        self.identify(caller).is_some_and(|identity| {
            let request = Request {
                action: "kinesis:ListStreams",
                resource: Resource::Everything,
                account: self.account,
                user: &identity.user,
                session: caller.session.as_deref(),
                assumption: None,
                region,
                source: Source { address: caller.origin.address, is_tls: caller.origin.is_tls },
                now,
                tags: None,
                details: Details::default(),
            };
            decide(identity.policies.as_deref(), None, &request).is_ok()
        })
    }
}

impl RoleService for Callers {
    fn assume_role(&self, context: &RequestContext, request: &AssumeRole<'_>) -> Result<Grant, AssumeError> {
        let identity = self.identify(&context.principal);
        let caller = identity.as_ref().map(|identity| (&*identity.user, identity.policies.as_deref()));
        self.users.load().directory.assume(context, request, caller)
    }
}

impl Identities for Callers {
    fn identify(&self, principal: &Principal) -> Option<Identity> {
        let name = &principal.access_key;
        let users = self.users.load();
        if let Some(session) = &principal.session {
            let (name, role) = users.directory.role_of(session)?;
            return Some(Identity { user: Arc::clone(name), policies: role.policies.clone() });
        }
        let unrestricted = || Identity { user: Arc::clone(name), policies: None };
        match principal.auth_method {
            AuthMethod::Signature if self.own.contains_key(&**name) => Some(unrestricted()),
            AuthMethod::Signature => {
                let (secret, identity) = users.keys.get(&**name)?;
                principal
                    .key
                    .as_ref()
                    .is_none_or(|proven| proven == secret)
                    .then(|| self.at_cluster_level(identity, &users))
            }
            AuthMethod::Certificate if users.has_file => Some(self.at_cluster_level(users.by_name.get(name)?, &users)),
            AuthMethod::Certificate => Some(unrestricted()),
            AuthMethod::Anonymous => None,
        }
    }

    fn all(&self) -> Vec<Identity> {
        let users = self.users.load();
        let roles = users.directory.roles.iter();
        let roles = roles.map(|(name, role)| Identity { user: Arc::clone(name), policies: role.policies.clone() });
        users.by_name.values().cloned().chain(roles).collect()
    }

    fn has_role(&self, name: &str) -> bool {
        self.users.load().directory.roles.contains_key(name)
    }

    fn has_user(&self, name: &str) -> bool {
        let users = self.users.load();
        // Without a users file, a certificate can have any name.
        self.own.contains_key(name)
            || users.by_name.contains_key(name)
            || (self.accepts_certificates && !users.has_file)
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
        [[users]]\nname = \"root\"\noperator = true\nkeys = [{ access_key = \"R1\", secret_key = \"y\" }]";

    fn auth_config(users_file: Option<&Path>) -> AuthConfig {
        let example = NodeConfig::from_toml(Path::new("node.toml"), &EXAMPLE.replace("replace-this", "9f2c"))
            .expect("the example");
        AuthConfig::of(&NodeConfig { users_file: users_file.map(Path::to_owned), ..example }).expect("users")
    }

    /// Returns the user's name and whether policies restrict it, or `None` for an unknown caller.
    fn identify(identities: &dyn Identities, name: &str, proof: AuthMethod) -> Option<(String, bool)> {
        let principal = Principal { auth_method: proof, ..Principal::of_access_key(name) };
        identities.identify(&principal).map(|identity| (identity.user.to_string(), identity.policies.is_some()))
    }

    #[test]
    fn without_a_users_file_every_authenticated_caller_has_full_access() {
        let identities = auth_config(None).identities;
        assert_eq!(identify(&*identities, "anabranch", AuthMethod::Signature), Some(("anabranch".to_owned(), false)));
        assert_eq!(identify(&*identities, "any name", AuthMethod::Certificate), Some(("any name".to_owned(), false)));
        assert_eq!(identify(&*identities, "other", AuthMethod::Signature), None);
        assert_eq!(identify(&*identities, "anabranch", AuthMethod::Anonymous), None);
    }

    #[test]
    fn users_are_identified_by_key_or_certificate_and_only_unrestricted_ones_are_operators() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let path = scratch.path().join("users.toml");
        std::fs::write(&path, USERS).expect("written");
        let AuthConfig { identities, watched_users, .. } = auth_config(Some(&path));
        assert_eq!(identify(&*identities, "A1", AuthMethod::Signature), Some(("alice".to_owned(), true)));
        assert_eq!(identify(&*identities, "alice", AuthMethod::Certificate), Some(("alice".to_owned(), true)));
        assert_eq!(identify(&*identities, "alice", AuthMethod::Signature), None, "a name is no access key");
        assert_eq!(identify(&*identities, "A1", AuthMethod::Certificate), None, "an access key is no name");
        let (callers, _) = watched_users.expect("a file");
        let operators = ["anabranch", "R1", "A1", "other"].map(|key| callers.is_operator(key));
        assert_eq!(operators, [true, true, false, false]);
        assert!(callers.secret("A1").is_some() && callers.secret("alice").is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_file_is_applied_and_an_invalid_one_is_ignored() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let path = scratch.path().join("users.toml");
        std::fs::write(&path, USERS).expect("written");
        let (callers, mut file) = auth_config(Some(&path)).watched_users.expect("a file");
        let mut poll = || (0..2).filter_map(|_| file.poll()).for_each(|users| callers.apply(users, Monotonic::ZERO));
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
