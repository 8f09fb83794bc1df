//! The subcommands of `anabranch key`.

use super::typed_path;
use clap::Subcommand;
use std::path::PathBuf;

#[derive(Debug, Clone, Subcommand)]
pub enum KeyCommand {
    /// Create a key file, or add a key to one, and print the key's ID. Existing keys never change.
    New {
        /// Key file. A new one gets mode 0600, and its first key gets the alias alias/aws/kinesis.
        #[arg(long, value_name = "FILE", value_parser = typed_path())]
        file: PathBuf,
        /// ID of the key: 1 to 64 letters, digits or hyphens [default: a random UUID].
        #[arg(long, value_name = "NAME")]
        id: Option<String>,
        /// Another name for the key, such as alias/orders. Repeatable.
        #[arg(long = "alias", value_name = "ALIAS")]
        aliases: Vec<String>,
    },
}
