//! Keeps one side's credentials current while files are rewritten and sessions expire.

mod process;

use crate::endpoint::EndpointConfig;
use crate::retry::{CallError, NO_CREDENTIALS};
use anabranch_client::{Client, ClientConfig, Credentials, Role};
use anabranch_s3::{AwsCredentialProvider, S3Credentials, instance_credentials};
use anyhow::Context;
use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime};
use tokio::sync::Mutex;

/// Also limits how often a failing `credential_process` runs.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Reads the configuration again on each call.
pub type LoginSource = Rc<dyn Fn() -> anyhow::Result<Login>>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    pub origin: KeyOrigin,
    /// Each is assumed with the credentials before it.
    pub roles: Vec<Role>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyOrigin {
    Given(Option<Credentials>),
    /// The program and arguments of a `credential_process`.
    Process(Vec<String>),
    /// The role of the pod, task or instance.
    Instance,
}

/// The credentials of a [`KeyOrigin`].
#[derive(Clone, Default)]
pub(crate) struct Key {
    credentials: Option<Credentials>,
    /// `Credentials` keeps a token only if the key's id has AWS's form.
    pub token: Option<String>,
    renew_at: Option<SystemTime>,
}

impl Key {
    fn new(id: &str, secret: &str, token: Option<String>) -> Self {
        Key { credentials: Some(Credentials::with_token(id, secret, token.clone())), token, renew_at: None }
    }
}

pub(crate) struct Held {
    login: Login,
    pub key: Key,
    /// Has `key` under the roles.
    pub client: ClientConfig,
}

#[derive(Default)]
pub(crate) struct Keys {
    cache: Mutex<Cache>,
    is_rejected: Cell<bool>,
}

#[derive(Default)]
struct Cache {
    last: Option<(Instant, Result<Rc<Held>, CallError>)>,
    instance: Option<AwsCredentialProvider>,
    has_warned: bool,
}

impl Keys {
    /// Makes the next check discard the key and the sessions.
    pub fn reject(&self) {
        self.is_rejected.set(true);
    }

    pub async fn current(&self, config: &EndpointConfig) -> Result<Rc<Held>, CallError> {
        let mut cache = self.cache.lock().await;
        let working = match &cache.last {
            Some((checked, result)) if checked.elapsed() < CHECK_INTERVAL => return result.clone(),
            Some((_, Ok(held))) if !self.is_rejected.get() => Some(Rc::clone(held)),
            _ => None,
        };
        let renewed = Box::pin(cache.renew(config, working.as_deref())).await.map_err(|error| format!("{error:#}"));
        let has_warned = std::mem::replace(&mut cache.has_warned, renewed.is_err());
        let result = match (renewed, working) {
            (Ok(held), _) => Ok(Rc::new(held)),
            (Err(error), Some(held)) => {
                if !has_warned {
                    tracing::warn!(error, "cannot renew the {}'s credentials; using the current ones", config.side);
                }
                Ok(held)
            }
            (Err(error), None) => Err(CallError::new(400, NO_CREDENTIALS, &error)),
        };
        self.is_rejected.set(false);
        cache.last = Some((Instant::now(), result.clone()));
        result
    }
}

impl Cache {
    async fn renew(&mut self, config: &EndpointConfig, working: Option<&Held>) -> anyhow::Result<Held> {
        let login = match &config.login {
            Some(read) => read()?,
            None => Login { origin: KeyOrigin::Given(config.client.credentials.clone()), roles: Vec::new() },
        };

        let working = working.filter(|held| held.login == login);
        let fresh = working.filter(|held| held.key.renew_at.is_none_or(|at| SystemTime::now() < at));
        let key = match (&login.origin, fresh) {
            (KeyOrigin::Given(credentials), _) => Key { credentials: credentials.clone(), ..Key::default() },
            (KeyOrigin::Process(_), Some(held)) => held.key.clone(),
            (KeyOrigin::Process(words), None) => process::run(words).await?,
            (KeyOrigin::Instance, _) => {
                self.instance_key(&config.client.region).await.context("no instance credentials")?
            }
        };

        // An unchanged key keeps the sessions of its roles.
        if let Some(held) = working.filter(|held| held.key.credentials == key.credentials) {
            return Ok(Held { login, key, client: held.client.clone() });
        }
        let mut client = config.client.clone();
        client.credentials = login.assume_roles(key.credentials.clone());
        // This checks that the key fits into headers.
        Client::new(client.clone())?;
        Ok(Held { login, key, client })
    }

    async fn instance_key(&mut self, region: &str) -> anyhow::Result<Key> {
        if self.instance.is_none()
            && let Some(warning) = S3Credentials::Instance.warning()
        {
            tracing::warn!("{warning}");
        }
        let provider = self.instance.take().map_or_else(|| instance_credentials(region), Ok);
        let key = self.instance.insert(provider.map_err(anyhow::Error::msg)?).get_credential().await?;
        Ok(Key::new(&key.key_id, &key.secret_key, key.token.clone()))
    }
}

impl Login {
    pub fn assume_roles(&self, mut caller: Option<Credentials>) -> Option<Credentials> {
        for role in &self.roles {
            caller = Some(Credentials::assume_role(role.clone(), caller));
        }
        caller
    }
}
