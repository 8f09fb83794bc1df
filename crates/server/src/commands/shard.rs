//! `anabranch shard`: finds overloaded shards.

use super::client::{CallError, Client};
use crate::cli::{ClientArgs, Output, ShardCommand};
use crate::endpoints::admin::{Empty, SHARD_HOT};
use crate::operations::HotShards;
use crate::status::hot_shards_to_text;
use anabranch_runtime::Env;

/// Runs `command` and returns its output.
///
/// # Errors
/// [`CallError`].
pub fn shard(command: &ShardCommand) -> anyhow::Result<String> {
    Ok(match command {
        ShardCommand::Hot(args) => hot(args)?,
    })
}

fn hot(args: &ClientArgs) -> Result<String, CallError> {
    let reported: HotShards = Client::new(&args.endpoint, &Env::system())?.call(SHARD_HOT, &Empty {})?;
    Ok(match args.output {
        Output::Text => hot_shards_to_text(&reported),
        Output::Json => super::json(&reported),
    })
}
