//! What the configuration depends on in addition to the file and the flags.

use super::{ConfigError, cgroup};
use anabranch_types::without_bom;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

/// The variables and limits of the process. The default has none.
#[derive(Clone, Default)]
pub struct Environment {
    /// The `ANABRANCH_*` variables. Some hold secrets.
    pub variables: BTreeMap<String, OsString>,
    /// The name of the machine or pod.
    pub host_name: String,
    /// The memory limit of the process's cgroup, if it has one.
    pub memory_limit_bytes: Option<u64>,
    /// The memory of the machine, if it is known.
    pub machine_memory_bytes: Option<u64>,
}

impl Environment {
    pub fn of_process() -> Self {
        let variables = std::env::vars_os().map(|(name, value)| (name.to_string_lossy().into_owned(), value));
        Environment {
            variables: variables.filter(|(name, _)| name.starts_with("ANABRANCH_")).collect(),
            host_name: rustix::system::uname().nodename().to_string_lossy().into_owned(),
            memory_limit_bytes: cgroup::memory_limit(Path::new("/")),
            machine_memory_bytes: cgroup::machine_memory(Path::new("/")),
        }
    }

    /// Returns the value of `variable` without surrounding white space, or `None` if it is unset or empty.
    ///
    /// # Errors
    /// The value is not UTF-8.
    pub(super) fn text(&self, variable: &str) -> Result<Option<&str>, ConfigError> {
        let Some(value) = self.variables.get(variable) else { return Ok(None) };
        let text = value.to_str().ok_or_else(|| ConfigError::in_variable(variable, "the value is not UTF-8"))?;
        // A Kubernetes Secret that was created from a file keeps the file's byte order mark and last newline.
        Ok(Some(without_bom(text).trim()).filter(|text| !text.is_empty()))
    }
}

impl std::fmt::Debug for Environment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Environment").field("variables", &self.variables.keys()).finish_non_exhaustive()
    }
}
