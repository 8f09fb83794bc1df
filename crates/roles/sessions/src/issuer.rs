//! An issuer of web identity tokens, and its last good key set.

use crate::key_set::KeySet;
use crate::key_source::{self, Reader};
use anabranch_types::Monotonic;
use arc_swap::ArcSwapOption;
use http::Uri;
use parking_lot::Mutex;
use serde::Deserialize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const REFRESH_SECONDS_DEFAULT: u64 = 60;
/// The longest wait after a failed load.
const RETRY_SECONDS_MAX: u64 = 5;

/// An entry of `[[issuers]]` in the users file.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IssuerConfig {
    pub(crate) issuer: String,
    pub(crate) audiences: Vec<String>,
    pub(crate) jwks_file: Option<PathBuf>,
    pub(crate) jwks_url: Option<String>,
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) bearer_token_file: Option<PathBuf>,
    pub(crate) refresh_seconds: Option<u64>,
}

impl IssuerConfig {
    /// Applies `change` to the path of each file.
    pub fn map_paths(mut self, change: fn(PathBuf) -> PathBuf) -> Self {
        for path in [&mut self.jwks_file, &mut self.ca_file, &mut self.bearer_token_file] {
            *path = path.take().map(change);
        }
        self
    }
}

#[derive(Debug)]
pub struct Issuer {
    pub(crate) config: IssuerConfig,
    pub(crate) keys: Arc<ArcSwapOption<KeySet>>,
    /// The time of the next load, and whether the last one failed.
    schedule: Mutex<(Monotonic, bool)>,
    reader: Reader,
}

impl Issuer {
    /// Checks `config`, and loads nothing yet.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub fn new(config: IssuerConfig) -> Result<Self, &'static str> {
        if config.issuer.is_empty() || config.audiences.is_empty() || config.audiences.iter().any(String::is_empty) {
            return Err("issuer and audiences must not be empty");
        }
        if config.refresh_seconds.is_some_and(|seconds| !(1..=86_400).contains(&seconds)) {
            return Err("refresh_seconds must be 1 to 86400");
        }
        let is_https = |uri: Uri| {
            uri.scheme_str() == Some("https") && uri.authority().is_some_and(|host| !host.as_str().contains('@'))
        };
        match (&config.jwks_file, &config.jwks_url) {
            (None, None) | (Some(_), Some(_)) => Err("exactly one of jwks_file and jwks_url must be set"),
            (Some(_), None) if config.ca_file.is_some() || config.bearer_token_file.is_some() => {
                Err("ca_file and bearer_token_file need jwks_url")
            }
            (None, Some(url)) if !url.parse::<Uri>().is_ok_and(is_https) => {
                Err("jwks_url must be an https:// URL without a user name")
            }
            _ => Ok(Issuer { config, keys: Arc::default(), schedule: Mutex::default(), reader: Reader::default() }),
        }
    }

    /// The issuer's name in trust policies.
    pub fn provider(&self) -> &str {
        self.config.issuer.strip_prefix("https://").unwrap_or(&self.config.issuer)
    }

    pub(crate) fn inherit_keys(&mut self, previous: &[Issuer]) {
        for Issuer { config, keys, .. } in previous {
            let own = &self.config;
            if config.issuer == own.issuer && config.jwks_file == own.jwks_file && config.jwks_url == own.jwks_url {
                self.keys = Arc::clone(keys);
            }
        }
    }

    /// Loads the key set if it is due. Returns whether the last load succeeded. Only changes of that are logged.
    pub(crate) async fn refresh(&self, now: Monotonic) -> bool {
        let (due, had_failed) = *self.schedule.lock();
        if now < due {
            return !had_failed;
        }
        let loaded = key_source::load(&self.config, &self.reader).await.and_then(|json| KeySet::parse(&json));
        let issuer = self.config.issuer.as_str();
        let has_failed = loaded.is_err();
        match loaded {
            Ok(keys) => {
                let previous = self.keys.swap(Some(Arc::new(keys)));
                if previous.is_none() || had_failed {
                    tracing::info!(issuer, "loaded the keys of an issuer");
                }
            }
            Err(_) if had_failed => {}
            Err(error) => tracing::warn!(issuer, %error, "cannot load the keys of an issuer; keeping any earlier keys"),
        }
        let seconds = self.config.refresh_seconds.unwrap_or(REFRESH_SECONDS_DEFAULT);
        let seconds = if has_failed { seconds.min(RETRY_SECONDS_MAX) } else { seconds };
        *self.schedule.lock() = (now + Duration::from_secs(seconds), has_failed);
        !has_failed
    }
}
