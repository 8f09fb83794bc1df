//! Credentials from outside the configuration file: `credentials_file`, and a pair of variables.

use super::typed_files::read_text;
use super::{ConfigError, Credential, Environment, Secret, Violation};
use serde::Deserialize;
use std::path::Path;

/// The variables that add one credential: its access key and its secret key.
pub(super) const VARIABLES: [&str; 2] = ["ANABRANCH_SERVER_ACCESS_KEY", "ANABRANCH_SERVER_SECRET_KEY"];

const ACCESS_KEY_RULE: &str = "must be 1 to 128 characters of [A-Za-z0-9_], and unique among all credentials";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CredentialsFile {
    credentials: Vec<Credential>,
}

/// Appends the credentials in the file at `path`.
///
/// # Errors
/// The file is unreadable or invalid, or repeats an access key.
pub(super) fn add_from_file(credentials: &mut Vec<Credential>, path: &Path) -> Result<(), ConfigError> {
    let text = read_text(path).map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })?;
    let file: CredentialsFile =
        toml::from_str(&text).map_err(|error| ConfigError::from_parse_error(path, &text, &error))?;
    for (element, credential) in file.credentials.into_iter().enumerate() {
        if !is_usable(&credential, credentials) {
            let violation = Violation { key: "credentials.access_key", element, rule: ACCESS_KEY_RULE.into() };
            return Err(ConfigError::from_violation(path, &text, &violation));
        }
        credentials.push(credential);
    }
    Ok(())
}

/// Appends the credential in [`VARIABLES`], if they are set.
///
/// # Errors
/// Only one of them is set, or a value is invalid.
pub(super) fn add_from_variables(
    credentials: &mut Vec<Credential>,
    environment: &Environment,
) -> Result<(), ConfigError> {
    let [access_variable, secret_variable] = VARIABLES;
    let (access_key, secret_key) = match (environment.text(access_variable)?, environment.text(secret_variable)?) {
        (None, None) => return Ok(()),
        (Some(access_key), Some(secret_key)) => (access_key.to_owned(), secret_key),
        (Some(_), None) => return Err(ConfigError::in_variable(access_variable, format!("needs {secret_variable}"))),
        (None, Some(_)) => return Err(ConfigError::in_variable(secret_variable, format!("needs {access_variable}"))),
    };
    let too_long = || ConfigError::in_variable(secret_variable, "a secret must be 1 to 128 bytes");
    let credential = Credential { access_key, secret_key: Secret::new(secret_key).ok_or_else(too_long)? };
    if !is_usable(&credential, credentials) {
        return Err(ConfigError::in_variable(access_variable, ACCESS_KEY_RULE));
    }
    credentials.push(credential);
    Ok(())
}

fn is_usable(credential: &Credential, known: &[Credential]) -> bool {
    credential.has_valid_access_key() && known.iter().all(|other| other.access_key != credential.access_key)
}
