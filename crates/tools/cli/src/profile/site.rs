//! The cluster that a profile describes.
//!
//! Only `anabranch_endpoint` selects one. `endpoint_url` may name a store or an emulator, so it only prevents the default.

use super::{InvalidProfile, Settings, config_path, credentials_path, parse, profile_name, with_home};
use crate::args::{OtherCluster, has_endpoint_option, overlap, variable};
use crate::output::note;
use anabranch_client::ClientConfig;
use std::fs::File;
use std::io::BufReader;
use std::path::PathBuf;

const ENDPOINT_KEY: &str = "anabranch_endpoint";
const KEYS: [&str; 4] = [ENDPOINT_KEY, "endpoint_url", "region", "ca_bundle"];

#[derive(Debug, Clone, Default)]
pub(crate) struct Site {
    profile: String,
    /// URLs, separated by commas.
    endpoint: Option<String>,
    /// The endpoint of AWS's tools.
    endpoint_url: Option<String>,
    /// `None` without `endpoint`, and if a variable sets the region.
    pub region: Option<String>,
    ca_bundle: Option<PathBuf>,
}

impl Site {
    /// Fails only if the profile has two values for our own key.
    pub fn read(name: &str) -> Result<Site, InvalidProfile> {
        let mut settings = Settings::new();
        // The credentials file has precedence. A pipe can be read only once, and is left to the reader of the key.
        for (path, is_config) in [(config_path(), true), (credentials_path(), false)] {
            if !path.is_file() {
                continue;
            }
            let is_wanted = |header: &str| profile_name(header, is_config) == Some(name);
            let file = File::open(&path).map_err(|error| error.to_string());
            let parsed = file.and_then(|file| parse(BufReader::new(file), is_wanted, &KEYS));
            let warn = |cause: &String| note(&format!("WARNING: ignoring {}: {cause}", path.display()));
            let Ok(parsed) = parsed.inspect_err(warn) else { continue };

            if let Some((_, problem)) = parsed.problems.into_iter().find(|(key, _)| *key == Some(ENDPOINT_KEY)) {
                return Err(InvalidProfile { name: name.to_owned(), path, problem });
            }
            if is_config && parsed.sections.iter().any(|header| header == name && !is_wanted(header)) {
                note(&format!("WARNING: ignoring [{name}] in {}; name it [profile {name}]", path.display()));
            }
            settings.extend(parsed.values);
        }

        let [endpoint, endpoint_url, region, ca_bundle] = KEYS.map(|key| settings.remove(key));
        let has_variable = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")).is_some();
        let region = region.filter(|_| endpoint.is_some() && !has_variable);
        let ca_bundle = ca_bundle.map(|path| with_home(path.into()));
        Ok(Site { profile: name.to_owned(), endpoint, endpoint_url, region, ca_bundle })
    }

    /// The URLs that an option or a variable has `given`, or else the profile's.
    pub fn endpoint_unless(&self, given: Option<&str>) -> Result<Option<String>, OtherCluster> {
        let Some(given) = given.filter(|urls| !urls.trim().is_empty()) else { return Ok(self.endpoint.clone()) };
        // The user sees an option, but may have forgotten a variable.
        let is_variable =
            !has_endpoint_option() && variable("ANABRANCH_ENDPOINT").is_some_and(|urls| overlap(&urls, given));
        match self.other_than(given).filter(|_| is_variable) {
            Some(conflict) => Err(OtherCluster {
                used: format!("ANABRANCH_ENDPOINT={given}"),
                remedy: "unset that variable, or choose the cluster with --endpoint",
                ..conflict
            }),
            None => Ok(Some(given.to_owned())),
        }
    }

    /// Whether the profile names a cluster that is not among the URLs `used`.
    pub fn other_than(&self, used: &str) -> Option<OtherCluster> {
        let own = self.endpoint.as_ref().or(self.endpoint_url.as_ref()).filter(|own| !overlap(own, used))?;
        Some(OtherCluster {
            named: format!("the profile {} names {own}", self.profile),
            used: used.to_owned(),
            remedy: "add anabranch_endpoint to the profile, or choose the cluster with --endpoint",
        })
    }

    /// A misspelt key, section or file name looks like a profile without an endpoint, so each such profile is named.
    pub fn warn_of_default(&self, default: &str) {
        let profile = &self.profile;
        if self.endpoint_url.is_none() && !profile.is_empty() {
            note(&format!(
                "WARNING: this command uses {default}, because the profile {profile} has no {ENDPOINT_KEY}; add that \
                 key, or pass --endpoint"
            ));
        }
    }

    /// Leaves out an invalid bundle, because the system's authorities may be enough.
    pub fn ca_file(&self) -> Option<PathBuf> {
        let path = self.ca_bundle.as_ref()?;
        let warn = |cause: &_| note(&format!("WARNING: ignoring the profile's ca_bundle {}: {cause}", path.display()));
        anabranch_https::read_roots(path).inspect_err(warn).ok().map(|_| path.clone())
    }

    /// Call it after the options and variables have been applied.
    pub fn apply(&self, config: &mut ClientConfig) {
        if let Some(region) = &self.region {
            config.region.clone_from(region);
        }
        if config.endpoints.iter().all(|url| url.starts_with("http://")) {
            return;
        }

        if config.ca_file.is_none() {
            config.ca_file = self.ca_file();
        } else if self.endpoint.is_some()
            && self.ca_bundle.is_some()
            && config.ca_file != self.ca_bundle
            && config.ca_file == variable("AWS_CA_BUNDLE").map(PathBuf::from)
        {
            note(&format!("WARNING: AWS_CA_BUNDLE overrides the ca_bundle of the profile {}", self.profile));
        }
    }
}
