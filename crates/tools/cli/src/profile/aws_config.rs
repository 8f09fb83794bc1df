//! The mirror's profiles, which can also be in `~/.aws/config`, run a process and assume roles.

use super::{
    InvalidProfile, KEYS, Profile, Settings, config_path, credentials_path, profile_name, read_sections, with_home,
};
use anabranch_client::{Credentials, Role};
use anabranch_mirror::{KeyOrigin, Login};
use std::fs::File;
use std::io::{BufReader, ErrorKind};
use std::path::PathBuf;
use std::time::Duration;

const MORE_KEYS: [&str; 13] = [
    "credential_process",
    "source_profile",
    "credential_source",
    "web_identity_token_file",
    "external_id",
    "role_session_name",
    "duration_seconds",
    "mfa_serial",
    "login_session",
    "sso_session",
    "sso_start_url",
    "region",
    "ca_bundle",
];
const ROLES_MAX: usize = 8;

pub(crate) struct AwsProfile {
    pub login: Login,
    pub region: Option<String>,
    pub ca_file: Option<PathBuf>,
}

impl AwsProfile {
    pub fn read(name: &str) -> Result<Self, InvalidProfile> {
        // Such a profile means the same as in the other commands, whatever the config file adds.
        if let Ok(key) = (Profile { profile: Some(name.to_owned()), role_arn: None, external_id: None }).key() {
            let login = Login { origin: KeyOrigin::Given(key), roles: Vec::new() };
            return Ok(AwsProfile { login, region: None, ca_file: None });
        }
        let section = Section::read(name)?;
        let ca_file = section.get("ca_bundle").map(|path| with_home(path.into()));
        Ok(AwsProfile { login: section.login(0)?, region: section.get("region").map(str::to_owned), ca_file })
    }
}

/// One profile's settings from both files.
struct Section<'a> {
    name: &'a str,
    path: PathBuf,
    settings: Settings,
}

impl<'a> Section<'a> {
    fn read(name: &'a str) -> Result<Self, InvalidProfile> {
        let config = config_path();
        let mut section = Section { name, path: credentials_path(), settings: Settings::new() };
        let mut known = Vec::new();
        // The credentials file has precedence.
        for (path, is_config) in [(config.clone(), true), (credentials_path(), false)] {
            let invalid = |problem| InvalidProfile { name: name.to_owned(), path: path.clone(), problem };
            let file = match File::open(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                file => BufReader::new(file.map_err(|error| invalid(error.to_string()))?),
            };
            let is_wanted = |header: &str| profile_name(header, is_config) == Some(name);
            let (headers, settings) =
                read_sections(file, is_wanted, &[&KEYS[..], &MORE_KEYS].concat()).map_err(invalid)?;
            known.extend(headers.iter().filter_map(|header| profile_name(header, is_config)).map(str::to_owned));
            section.settings.extend(settings);
            if headers.iter().any(|header| is_wanted(header)) {
                section.path = path;
            }
        }
        if known.iter().all(|other| other != name) {
            let config = config.display();
            let problem = format!("it has no [{name}], and {config} has no [profile {name}]; they have {known:?}");
            return Err(section.invalid(&problem));
        }
        Ok(section)
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.settings.get(key).map(String::as_str)
    }

    fn invalid(&self, problem: &str) -> InvalidProfile {
        InvalidProfile { name: self.name.to_owned(), path: self.path.clone(), problem: problem.to_owned() }
    }

    fn needs_aws_cli(&self, feature: &str) -> InvalidProfile {
        let command = format!("aws configure export-credentials --profile {} --format process", self.name);
        self.invalid(&format!("{feature} needs AWS's CLI; use another profile with `credential_process = {command}`"))
    }

    /// `depth` counts the profiles that lead to this one. As in AWS's CLI, the key of a source profile ends the chain.
    fn login(&self, depth: usize) -> Result<Login, InvalidProfile> {
        let plain = |origin| Login { origin, roles: Vec::new() };
        let Some(arn) = self.get("role_arn").filter(|_| depth == 0 || self.get("aws_access_key_id").is_none()) else {
            return self.origin().map(plain);
        };
        let role = self.role(arn)?;
        if let Some(file) = self.get("web_identity_token_file") {
            return Ok(plain(KeyOrigin::Given(Some(Credentials::web_identity(role, with_home(file.into()))))));
        }
        let mut login = match (self.get("source_profile"), self.get("credential_source")) {
            _ if depth == ROLES_MAX => return Err(self.invalid("source_profile forms a loop or exceeds 8 roles")),
            (Some(source), None) if source == self.name => plain(self.origin()?),
            (Some(source), None) => Section::read(source)?.login(depth + 1)?,
            (None, Some("Ec2InstanceMetadata" | "EcsContainer")) => plain(KeyOrigin::Instance),
            (None, Some("Environment")) => match Credentials::from_env() {
                Ok(Some(key)) => plain(KeyOrigin::Given(Some(key))),
                _ => return Err(self.invalid("it needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")),
            },
            (None, Some(_)) => {
                return Err(self.invalid("credential_source must be Environment, Ec2InstanceMetadata or EcsContainer"));
            }
            _ => return Err(self.invalid("role_arn needs either source_profile or credential_source")),
        };
        login.roles.push(role);
        Ok(login)
    }

    fn role(&self, arn: &str) -> Result<Role, InvalidProfile> {
        if self.get("mfa_serial").is_some() {
            return Err(self.needs_aws_cli("mfa_serial"));
        }
        let mut role = Role::new(arn);
        role.external_id = self.get("external_id").map(str::to_owned);
        role.session_name = self.get("role_session_name").map_or(role.session_name, str::to_owned);
        let seconds = self.get("duration_seconds").map(str::parse).transpose();
        role.duration =
            seconds.map_err(|_| self.invalid("duration_seconds must be a whole number"))?.map(Duration::from_secs);
        Ok(role)
    }

    fn origin(&self) -> Result<KeyOrigin, InvalidProfile> {
        if let Some(id) = self.get("aws_access_key_id") {
            let secret =
                self.get("aws_secret_access_key").ok_or_else(|| self.invalid("it has no aws_secret_access_key"))?;
            let token = self.get("aws_session_token").map(str::to_owned);
            Ok(KeyOrigin::Given(Some(Credentials::with_token(id, secret, token))))
        } else if let Some(command) = self.get("credential_process") {
            shlex::split(command)
                .map(KeyOrigin::Process)
                .ok_or_else(|| self.invalid("credential_process lacks a closing quote"))
        } else if self.get("sso_session").or(self.get("sso_start_url")).is_some() {
            Err(self.needs_aws_cli("SSO"))
        } else if self.get("login_session").is_some() {
            Err(self.needs_aws_cli("login_session"))
        } else {
            Err(self.invalid("it has no aws_access_key_id, credential_process or role_arn; add one"))
        }
    }
}
