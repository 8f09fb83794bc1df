//! The location of the master keys of encrypted streams.

use std::path::PathBuf;

/// The default name of the key file in the data directory.
pub const KEY_FILE_DEFAULT: &str = "master-keys";

/// The node's key file. All nodes of a cluster need the same keys.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum KeyFileChoice {
    /// No key file. The node can neither encrypt streams nor read encrypted ones.
    #[default]
    None,
    /// An existing file.
    Given(PathBuf),
    /// This file, or [`KEY_FILE_DEFAULT`] in the data directory. It is created if it is missing and no stream needs its
    /// keys.
    CreateIfMissing(Option<PathBuf>),
}
