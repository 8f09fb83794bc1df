//! Finds settings that are valid but probably not what the user meant.

use super::{
    Access, ClusterStart, Credential, DataDirChoice, Environment, KEY_FILE_DEFAULT, KeyFileChoice, NodeConfig,
};
use crate::data_dir::DataDir;
use anabranch_kms::MasterKeys;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const EXAMPLE_SECRET_PREFIX: &str = "replace-this";
/// A smaller cap was probably meant in another unit.
const PLAUSIBLE_CAP_BYTES_MIN: u64 = 64 << 10;

impl NodeConfig {
    /// Returns one line for each doubtful setting. None of them stops a start.
    pub fn warnings(&self, environment: &Environment) -> Vec<String> {
        let excess = self.memory.excess(self.roles, environment.memory_limit_bytes);
        let others = [
            excess.map(|excess| format!("{excess}. The kernel may kill the node under load")),
            self.secret.as_ref().and_then(|secret| secret.warning()).map(str::to_owned),
            self.missing_secret_warning(),
            self.key_file_error(),
            self.key_file_path().and_then(|path| key_file_mode_warning(&path)),
            self.data_dir_warning(),
            // The S3 settings of `dev` may be for its channels.
            self.tier.as_ref().filter(|_| !self.is_dev).and_then(|tier| tier.warning()),
            self.channels.store.credentials.warning().or_else(|| self.tier.as_ref()?.store.credentials.warning()),
            self.cap_warning(),
            self.unlisted_warning(&environment.host_name),
        ];
        let credentials = match &self.access {
            Access::Anyone => &[][..],
            Access::Credentials(credentials) => credentials,
        };
        let credentials = credentials.iter().filter_map(Credential::warning);
        self.telemetry
            .log_filter
            .warnings()
            .into_iter()
            .chain(others.into_iter().flatten())
            .chain(credentials)
            .collect()
    }

    /// Describes why the key file is unusable.
    pub fn key_file_error(&self) -> Option<String> {
        let path = self.key_file_path()?;
        let error = MasterKeys::read(&path).err()?;
        Some(format!("the key file {path:?} is unusable, so encrypted streams are unavailable: {error}"))
    }

    /// Returns the key file, unless there is none or the node has yet to create it.
    fn key_file_path(&self) -> Option<PathBuf> {
        let created = match (&self.key_file, &self.data_dir) {
            (KeyFileChoice::None, _) | (KeyFileChoice::CreateIfMissing(None), DataDirChoice::Ephemeral) => return None,
            (KeyFileChoice::Given(path), _) => return Some(path.clone()),
            (KeyFileChoice::CreateIfMissing(Some(path)), _) => path.clone(),
            (KeyFileChoice::CreateIfMissing(None), DataDirChoice::Kept(directory)) => directory.join(KEY_FILE_DEFAULT),
        };
        created.exists().then_some(created)
    }

    fn missing_secret_warning(&self) -> Option<String> {
        (!self.is_dev && self.peer_listen.is_some() && self.secret.is_none()).then(|| {
            "cluster.peer_listen has no secret, so no new node can join, and other programs on this machine can pose \
             as a node: set cluster.secret_file"
                .to_owned()
        })
    }

    fn cap_warning(&self) -> Option<String> {
        let bytes = self.quotas.stream_stored_bytes;
        (1..PLAUSIBLE_CAP_BYTES_MIN).contains(&bytes).then(|| {
            format!("quotas.stream_stored_bytes throttles every stream at {bytes} bytes: for 1 GiB, write 1073741824")
        })
    }

    fn data_dir_warning(&self) -> Option<String> {
        let DataDirChoice::Kept(path) = &self.data_dir else { return None };
        if path.starts_with("~") {
            return Some(format!(
                "the data directory {path:?} is below a directory named ~, not in the home directory"
            ));
        }
        let may_have_peers = self.peer_listen.is_some() && DataDir::has_identity(path);
        (may_have_peers && self.cluster == ClusterStart::Bootstrap).then(|| {
            "the cluster already exists, so replace bootstrap with nodes or join. Otherwise this node can create a \
             second cluster after it loses its disk"
                .to_owned()
        })
    }

    /// A listed node whose `advertise_peer` is spelled differently only joins, so a new cluster would never form.
    fn unlisted_warning(&self, host_name: &str) -> Option<String> {
        let (ClusterStart::Join(members), Some(advertised)) = (&self.cluster, &self.advertise_peer) else {
            return None;
        };
        let listed = members.iter().find(|peer| peer.port() == advertised.port() && peer.names_host(host_name))?;
        (!members.iter().any(|peer| peer.is_same(advertised))).then(|| {
            format!("advertise_peer is {advertised}, but the list has this host as {listed}, so the node only joins")
        })
    }
}

impl Credential {
    /// Whether the manual shows its secret, so that it must open nothing.
    pub fn is_published(&self) -> bool {
        let secret = self.secret_key.expose().trim();
        secret.starts_with(EXAMPLE_SECRET_PREFIX) || secret == "SECRET"
    }

    /// White space around a pasted secret makes every signature fail.
    pub(super) fn warning(&self) -> Option<String> {
        let secret = self.secret_key.expose();
        if self.is_published() {
            let key = &self.access_key;
            return Some(format!(
                "the access key {key} is disabled, because its secret is an example from the manual: replace that \
                 with the output of `openssl rand -hex 32`"
            ));
        }
        (secret != secret.trim())
            .then(|| format!("the secret key of {} starts or ends with white space", self.access_key))
    }
}

/// Returns a warning if other users can read the key file, or its group can write it. The group may read it, because
/// Kubernetes gives a pod access to a Secret that way (`fsGroup`).
pub fn key_file_mode_warning(path: &Path) -> Option<String> {
    let mode = path.metadata().ok()?.permissions().mode();
    (mode & 0o026 != 0).then(|| format!("other users can access the key file {path:?}: run chmod 600 on it"))
}
