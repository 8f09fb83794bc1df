//! Where a node has the master keys of encrypted streams.

use std::path::PathBuf;

/// The name of a key file that nobody has named, in the data directory.
pub const KEY_FILE_DEFAULT: &str = "master-keys";

/// The node's key file. All nodes of a cluster need the same.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum KeyFileChoice {
    /// None: streams can neither be encrypted nor, where they are, be read here.
    #[default]
    None,
    /// This one, which somebody has made.
    Given(PathBuf),
    /// This one, or [`KEY_FILE_DEFAULT`] in the data directory; made where it is missing and nothing depends
    /// on what was in it.
    CreateIfMissing(Option<PathBuf>),
}
