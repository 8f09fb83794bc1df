//! `--profile`: an access key and a cluster from AWS's shared files. `--role-arn`: a role to assume.
//!
//! `AWS_PROFILE` does not select a profile. It usually names an AWS account, whose keys a node would reject.

pub(crate) mod aws_config;
mod site;

pub(crate) use site::Site;

use crate::lines::Lines;
use anabranch_client::{Credentials, Role};
use anabranch_types::read_small;
use clap::Args;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;

const FILE_BYTES_MAX: usize = 1 << 20;
const KEYS: [&str; 4] = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token", "role_arn"];

#[derive(Debug, Clone, Args)]
pub(crate) struct Profile {
    /// Profile in ~/.aws/credentials or AWS_SHARED_CREDENTIALS_FILE [default: the key in AWS_ACCESS_KEY_ID].
    ///
    /// If it has anabranch_endpoint, there or in ~/.aws/config, it also selects that cluster with its region.
    #[arg(long, env = "ANABRANCH_PROFILE", value_name = "NAME", global = true, display_order = 102)]
    pub profile: Option<String>,
    /// Role to assume at the endpoint, with the other credentials.
    #[arg(long, env = "ANABRANCH_ROLE_ARN", value_name = "ARN", global = true, display_order = 103)]
    pub role_arn: Option<String>,
    /// External ID that the trust policy of --role-arn requires.
    #[arg(long, env = "ANABRANCH_EXTERNAL_ID", value_name = "ID", global = true, display_order = 104)]
    pub external_id: Option<String>,
}

/// Its message never contains a value from the file.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the profile {name:?} of {}: {problem}", path.display())]
pub(crate) struct InvalidProfile {
    name: String,
    path: PathBuf,
    problem: String,
}

impl Profile {
    /// The credentials of the profile or else the environment, under the role if one is given.
    pub fn credentials(&self) -> anyhow::Result<Option<Credentials>> {
        self.credentials_from(self.key()?)
    }

    /// The same, with the profile's `key` already read.
    pub fn credentials_from(&self, key: Option<Credentials>) -> anyhow::Result<Option<Credentials>> {
        let caller = key.or(Credentials::from_env()?);
        Ok(match self.role() {
            Some(role) => Some(Credentials::assume_role(role, caller)),
            None => caller,
        })
    }

    pub fn role(&self) -> Option<Role> {
        let mut role = Role::new(self.role_arn.as_deref().filter(|arn| !arn.is_empty())?);
        role.external_id.clone_from(&self.external_id);
        Some(role)
    }

    pub fn site(&self) -> Result<Site, InvalidProfile> {
        self.profile.as_deref().map_or_else(|| Ok(Site::default()), Site::read)
    }

    /// A key that changes with its file, for the commands that outlast a rejection.
    pub fn followed_key(&self) -> Result<Option<Credentials>, InvalidProfile> {
        let profile = self.clone();
        let read = move || credentials_path().is_file().then(|| profile.key().ok()?)?;
        Ok(self.key()?.map(|key| key.reloaded_by(read)))
    }

    /// `None` without `--profile`.
    pub fn key(&self) -> Result<Option<Credentials>, InvalidProfile> {
        let Some(name) = &self.profile else { return Ok(None) };
        let path = credentials_path();
        let file = File::open(&path).map_err(|error| error.to_string());
        let found = file.and_then(|file| find(BufReader::new(file), name));
        found.map(Some).map_err(|problem| InvalidProfile { name: name.clone(), path, problem })
    }
}

fn credentials_path() -> PathBuf {
    path_in("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials")
}

fn config_path() -> PathBuf {
    path_in("AWS_CONFIG_FILE", "~/.aws/config")
}

fn path_in(variable: &str, default: &str) -> PathBuf {
    let path = std::env::var_os(variable).filter(|path| !path.is_empty());
    with_home(path.map_or_else(|| default.into(), PathBuf::from))
}

fn with_home(path: PathBuf) -> PathBuf {
    match (path.strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => path,
    }
}

type Settings = BTreeMap<&'static str, String>;

/// What a file has for the wanted sections.
#[derive(Default)]
struct Parsed {
    /// The names of all sections.
    sections: Vec<String>,
    values: Settings,
    /// Each with its key, if it is about one.
    problems: Vec<(Option<&'static str>, String)>,
}

/// Returns the names of all sections, and the values of `keys` in the wanted ones. Fails on the first problem.
fn read_sections(
    file: impl BufRead,
    is_wanted: impl Fn(&str) -> bool,
    keys: &[&'static str],
) -> Result<(Vec<String>, Settings), String> {
    let Parsed { sections, values, problems } = parse(file, is_wanted, keys)?;
    problems.into_iter().next().map_or(Ok((sections, values)), |(_, problem)| Err(problem))
}

fn parse(file: impl BufRead, is_wanted: impl Fn(&str) -> bool, keys: &[&'static str]) -> Result<Parsed, String> {
    let bytes = read_small(file, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    let mut lines = Lines::new(&bytes[..], 2 * FILE_BYTES_MAX).map_err(|error| error.to_string())?;

    let mut parsed = Parsed::default();
    // The indentation of the last key without a value, and that key if it is wanted.
    let mut unfinished: Option<(usize, Option<&'static str>)> = None;
    for number in 1.. {
        let Some(line) = lines.read().map_err(|error| error.to_string())? else { break };
        let whole = String::from_utf8_lossy(&line);
        let line = without_comment(&whole).trim();
        if line.is_empty() {
            continue;
        }

        // For AWS's tools, the deeper lines after such a key are its value, as the settings below `s3 =` are.
        let indentation = whole.len() - whole.trim_start().len();
        let setting = line.split_once(['=', ':']);
        let known =
            setting.and_then(|(key, _)| keys.iter().copied().find(|known| known.eq_ignore_ascii_case(key.trim())));
        unfinished = unfinished.filter(|(outer, _)| indentation > *outer && !line.starts_with('['));
        match unfinished {
            Some((_, None)) => continue,
            Some((_, Some(key))) if known.is_none() => {
                parsed.values.insert(key, unquoted(line).to_owned());
                unfinished = None;
                continue;
            }
            _ => {}
        }

        if let Some(header) = line.strip_prefix('[') {
            if !header.contains(']') {
                parsed.problems.push((None, format!("line {number} lacks its closing ]")));
            }
            parsed.sections.extend(header.split(']').next().map(|name| name.trim().to_owned()));
        } else if parsed.sections.last().is_some_and(|section| is_wanted(section)) {
            let Some((key, value)) = setting else {
                parsed.problems.push((None, format!("line {number} is not KEY = VALUE")));
                continue;
            };
            unfinished = value.trim().is_empty().then_some((indentation, known));
            let Some(known) = known else { continue };
            let value = match known {
                // A command has its own rules for quotes and comments.
                "credential_process" => whole.trim_start()[key.len() + 1..].trim(),
                _ => unquoted(value.trim()),
            };
            if parsed.values.insert(known, value.to_owned()).is_some_and(|earlier| earlier != value) {
                parsed.problems.push((Some(known), format!("line {number} gives {known} a second value; remove one")));
            }
        }
    }

    parsed.values.retain(|_, value| !value.is_empty());
    Ok(parsed)
}

fn find(file: impl BufRead, name: &str) -> Result<Credentials, String> {
    let (profiles, mut values) = read_sections(file, |section| section == name, &KEYS)?;
    match KEYS.map(|key| values.remove(key)) {
        [Some(_), Some(_), _, Some(_)] => {
            Err("role_arn is not supported; use a profile without it, and pass --role-arn".to_owned())
        }
        [Some(access_key), Some(secret_key), token, None] => Ok(Credentials::with_token(access_key, secret_key, token)),
        _ if profiles.iter().all(|profile| profile != name) => {
            Err(format!("the file has no [{name}]; its profiles are {profiles:?}"))
        }
        [access_key, ..] => {
            let missing = KEYS[usize::from(access_key.is_some())];
            Err(format!("it has no {missing}; add one, because role_arn, SSO and credential_process are not supported"))
        }
    }
}

/// The config file also has sections that are no profiles.
fn profile_name(header: &str, is_config: bool) -> Option<&str> {
    if !is_config || header == "default" {
        return Some(header);
    }
    Some(unquoted(header.strip_prefix("profile")?.strip_prefix([' ', '\t'])?.trim()))
}

/// A comment starts with `#` or `;`, at the start of the line or after white space.
fn without_comment(line: &str) -> &str {
    let starts_word = |at: &usize| line[..*at].chars().next_back().is_none_or(char::is_whitespace);
    &line[..line.match_indices(['#', ';']).map(|(at, _)| at).find(starts_word).unwrap_or(line.len())]
}

fn unquoted(value: &str) -> &str {
    ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote)).unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{Random, SeededRandom};

    #[test]
    fn a_profile_means_the_same_however_it_was_typed() {
        for seed in 0..300 {
            let random = SeededRandom::new(seed);
            let pick = |forms: &[&'static str]| forms[random.u64() as usize % forms.len()];
            let pair = |key: &str, value: &str| {
                let (quote, comment) = (pick(&["", "\"", "'"]), pick(&["", " ", " # é", "\t; [x]"]));
                format!("{}{key}{}{quote}{value}{quote}{comment}", pick(&["", "  "]), pick(&["=", " = ", ": "]))
            };
            let lines = [
                pick(&["", "\u{feff}# [ci]"]),
                "[default]",
                "aws_access_key_id = other",
                pick(&["[ci]", " [ ci ] ; ours"]),
                &pair(pick(&["aws_access_key_id", "AWS_ACCESS_KEY_ID"]), "id"),
                pick(&["", "region = eu-west-1", "#aws_access_key_id = old"]),
                &pair("aws_secret_access_key", "a#b;c=d:e"),
                pick(&["", "[next]"]),
            ];
            let file = lines.join(pick(&["\n", "\r\n", "\r"]));
            assert_eq!(find(file.as_bytes(), "ci"), Ok(Credentials::new("id", "a#b;c=d:e")), "{file}");
        }
    }

    #[test]
    fn nested_settings_are_skipped_and_a_value_may_start_on_the_next_line() {
        let file = "[a]\ns3 =\n  region = nested\n\n  odd line\nendpoint_url =\n\thttp://node:4567\nregion = own\n";
        let (_, values) = read_sections(file.as_bytes(), |_| true, &["region", "endpoint_url"]).unwrap();
        assert_eq!(Vec::from_iter(values.values()), ["http://node:4567", "own"]);
    }

    #[test]
    fn an_error_names_the_cause_and_no_value() {
        for (file, cause) in [
            ("[profile ci]\naws_access_key_id = hidden", "its profiles are [\"profile ci\"]"),
            ("[ci]\naws_access_key_id = hidden\naws_secret_access_key =", "no aws_secret_access_key"),
            ("[ci]\nrole_arn = hidden", "no aws_access_key_id"),
            ("[ci]\naws_access_key_id = a\n[ci]\naws_access_key_id = hidden", "line 4 gives"),
            ("[ci]\naws_access_key_id = a\naws_secret_access_key = b\nrole_arn = hidden", "pass --role-arn"),
            ("[ci]\nhidden", "line 2 is not"),
            ("[ci]\n[hidden", "line 2 lacks"),
        ] {
            let error = find(file.as_bytes(), "ci").expect_err(file);
            assert!(error.contains(cause) && !error.contains("hidden"), "{error}");
        }
    }
}
