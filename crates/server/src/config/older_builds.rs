//! Finds the settings that the last release would reject, and that therefore prevent a rollback.
//!
//! The tables list that release's keys. Variables need no check, because a build ignores those that it does not know.

use super::NodeConfig;
use super::typed_files::read_text;
use super::users::files::list;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// A table and some of its keys. `*` is any key.
type Keys = [(&'static str, &'static str)];

const CONFIGURATION_KEYS: &Keys = &[
    ("", "data_dir listen tls_listen tls account limits call_limits calls_per_second quotas groups"),
    ("", "drain_timeout_seconds credentials users_file log memory telemetry cluster encryption roles tls_names"),
    ("", "region credentials_file storage console channels require_tls tier kcl_event_interval_ms"),
    ("tls", "certificate key client_authority"),
    ("calls_per_second", "*"),
    ("quotas", "shards consumers_per_stream on_demand_streams stream_mode_changes_per_day"),
    ("quotas", "shard_count_updates_per_day shard_count_update_growth shard_count_update_shrinking"),
    ("quotas", "shard_count_update_target stream_stored_bytes"),
    ("credentials", "access_key secret_key"),
    ("log", "segment_bytes quota_bytes"),
    ("memory", "budget_bytes memtable_bytes block_cache_bytes"),
    ("telemetry", "log_filter log_format otlp_endpoint"),
    ("cluster", "peer_listen advertise_peer zone secret_file bootstrap join node_id nodes name rejoin_when_removed"),
    ("cluster", "tls election_timeout_ms snapshot_bytes_per_second replace_down_after_seconds upgrade_wait_seconds"),
    ("cluster", "connection_lifetime_seconds"),
    ("cluster.nodes", "id peer"),
    ("encryption", "key_file compress"),
    ("storage", "bucket_bytes scrub_bytes_per_second"),
    ("cluster.tls", "certificate key authority mode"),
    ("channels", "buckets endpoint region access_key secret_key instance_credentials"),
    ("tier", "location endpoint region access_key secret_key instance_credentials grace_seconds"),
    ("tier", "local_retention_seconds"),
];

const USERS_KEYS: &Keys = &[
    ("", "users policies roles issuers session_keys"),
    ("users", "name policies keys"),
    ("users.keys", "access_key secret_key"),
    ("policies", "*"),
    ("roles", "name policies trust_policy operator max_session_seconds"),
    ("issuers", "issuer audiences jwks_file jwks_url ca_file bearer_token_file refresh_seconds"),
];

/// The files that an older build would read after a rollback.
#[derive(Clone)]
pub(crate) struct SettingFiles {
    configuration: Option<PathBuf>,
    users: Option<PathBuf>,
}

impl SettingFiles {
    pub fn of(config: &NodeConfig) -> Self {
        SettingFiles { configuration: config.file.clone(), users: config.users_file.clone() }
    }

    /// Reads the files, and describes what the last release rejects. The sentences contain no value, because
    /// `/status` shows them without authentication.
    pub fn rollback_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let mut users = self.users.clone();
        if let Some(directory) = users.take_if(|path| path.is_dir()) {
            // The chart names the directory in a variable, and its only file in the configuration.
            let configured = self.configuration.as_deref().and_then(read);
            users = configured.and_then(|file| Some(file.get("users_file")?.as_str()?.into()));
            let is_same = list(&directory).is_ok_and(|(files, _)| files == users.as_slice());
            if !is_same {
                warnings
                    .push("the older build reads no directory of users: join its files before a rollback".to_owned());
            }
        }
        let files = [("configuration", &self.configuration, CONFIGURATION_KEYS), ("users", &users, USERS_KEYS)];
        for (name, path, keys) in files {
            let Some(file) = path.as_deref().and_then(read) else { continue };
            warnings.extend(rejected(&file, keys).iter().map(|key| {
                format!("the older build rejects the key {key} in the {name} file: remove it before a rollback")
            }));
        }
        warnings
    }
}

/// A pipe, as from `--config <(command)`, could block forever.
fn read(path: &Path) -> Option<Table> {
    path.is_file().then(|| toml::from_str(&read_text(path).ok()?).ok())?
}

/// The paths of the keys in `file` that `keys` lacks.
fn rejected(file: &Table, keys: &Keys) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut tables = vec![(String::new(), file)];
    while let Some((parent, table)) = tables.pop() {
        let known = || keys.iter().filter(|(own, _)| *own == parent).flat_map(|(_, names)| names.split(' '));
        for (name, value) in table {
            let path = if parent.is_empty() { name.clone() } else { format!("{parent}.{name}") };
            if known().any(|known| known == name || known == "*") {
                let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
                tables.extend(items.iter().filter_map(Value::as_table).map(|inner| (path.clone(), inner)));
            } else {
                found.insert(path.escape_debug().to_string());
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, keys: &Keys) -> Vec<String> {
        rejected(&toml::from_str(text).expect("TOML"), keys).into_iter().collect()
    }

    #[test]
    fn only_the_keys_that_the_last_release_lacks_are_reported() {
        let text = "console = true\n[cluster]\nzone = 'a'\nnodes = ['a:1']\nencrypt = false";
        assert_eq!(check(text, CONFIGURATION_KEYS), ["cluster.encrypt"]);
        let text = "policies.private = '{}'\n[[users]]\nname = 'private'\noperator = true";
        assert_eq!(check(text, USERS_KEYS), ["users.operator"]);
    }
}
