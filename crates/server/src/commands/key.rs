//! `anabranch key`: creates master keys.

use super::warn;
use crate::cli::KeyCommand;
use crate::config::{ConfigError, key_file_mode_warning};
use anabranch_kms::{KeyFile, KeyFileError};
use anabranch_runtime::Env;
use anyhow::Context;

/// Runs `command`, and returns the ID of the new key as a line.
///
/// # Errors
/// The file cannot be written or is not a key file, or the ID or an alias is invalid or in use.
pub fn key(command: &KeyCommand) -> anyhow::Result<String> {
    let KeyCommand::New { file, id, aliases } = command;
    let added = match KeyFile::new(file.clone(), Env::system().random).add_key(id.as_deref(), aliases) {
        Err(error @ KeyFileError::Name { .. }) => return Err(ConfigError::Unusable(error.to_string()).into()),
        added => added.with_context(|| format!("cannot add a key to {}", file.display()))?,
    };
    warn(key_file_mode_warning(file));
    Ok(format!("{added}\n"))
}
