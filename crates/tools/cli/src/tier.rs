//! `anabranch tier`: verifies a stream's objects, and gives up those that are lost.

use crate::Connection;
use crate::admin::text::size;
use crate::output::{counted, escape, note, print, progress, read_yes};
use anabranch_client::{Client, TierRange};
use anabranch_types::SequenceNumber;
use anyhow::ensure;
use clap::{Args, Subcommand};
use std::io::{IsTerminal, stdin};

#[derive(Debug, Args)]
pub struct TierArgs {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Read every object of a stream, upload bad ones again from disk, and list unused ones. Exit with 1 if one stays
    /// unreadable.
    Verify {
        /// Name or ARN of the stream.
        stream: String,
    },
    /// Let readers skip the records of a missing or corrupt object. Queues and channels then never deliver them.
    GiveUp {
        /// Name or ARN of the stream.
        stream: String,
        /// Last sequence number of the range, from `anabranch tier verify` or from the error of a read.
        #[arg(long, value_name = "SEQUENCE_NUMBER", value_parser = SequenceNumber::parse)]
        through: SequenceNumber,
        /// Do not ask for confirmation if the stream is protected.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) async fn run(args: TierArgs) -> anyhow::Result<()> {
    let client = &args.connection.open().await?;
    match args.command {
        Command::Verify { stream } => verify(client, &stream).await,
        Command::GiveUp { stream, through, yes } => {
            check_protection(client, &stream, yes).await?;
            let range = client.give_up_tier_range(&stream, &through.to_string()).await?;
            print(&describe(&through.epoch.shard.to_string(), &range))
        }
    }
}

/// Scripts only get the warning, because the command has never needed a confirmation from them.
async fn check_protection(client: &Client, stream: &str, is_confirmed: bool) -> anyhow::Result<()> {
    let state = match client.describe_stream_storage(stream).await {
        Ok(storage) if !storage.is_protected => return Ok(()),
        Ok(_) => "is protected",
        Err(_) => "cannot be described and may be protected",
    };
    note(&format!("WARNING: {stream} {state}. Its queues and channels never deliver records that are given up"));
    if !is_confirmed && stdin().is_terminal() {
        note("Type yes to continue:");
        ensure!(read_yes().await?, "nothing was given up");
    }
    Ok(())
}

fn describe(shard: &str, range: &TierRange) -> String {
    let state = if range.is_given_up { "given up" } else { "unreadable" };
    let TierRange { first_sequence_number: first, last_sequence_number: last, reason, .. } = range;
    escape(format!("{state}: {shard} from {first} through {last}: {reason}").as_bytes())
}

async fn verify(client: &Client, stream: &str) -> anyhow::Result<()> {
    let spinner = progress("{spinner} {msg}, {elapsed}", None);
    let mut bytes = 0;
    let mut unreadable = 0;
    let mut has_unused = false;
    for shard in client.list_shards(stream).await? {
        let mut next = Some(0);
        while let Some(position) = next {
            spinner.set_message(format!("{}, {} verified", shard.shard_id, size(bytes)));
            let step = client.verify_tier(stream, &shard.shard_id, position).await?;
            bytes += step.verified_bytes;
            if step.repaired_bytes > 0 {
                let line = format!("repaired: {}: uploaded {} again", shard.shard_id, size(step.repaired_bytes));
                spinner.suspend(|| print(&line))?;
            }
            for objects in &step.unused_objects {
                spinner.suspend(|| print(&escape(format!("unused: {objects}").as_bytes())))?;
            }
            has_unused |= !step.unused_objects.is_empty();
            next = step.next_position;
            if let Some(range) = step.unreadable {
                unreadable += u64::from(!range.is_given_up);
                spinner.suspend(|| print(&describe(&shard.shard_id, &range)))?;
            }
        }
    }
    spinner.finish_and_clear();
    print(&format!("verified {} of {stream} in the tier", size(bytes)))?;
    if has_unused {
        note("WARNING: the unused objects may have records that a recovery has lost. Copy them to keep them");
    }
    ensure!(
        unreadable == 0,
        "{} cannot be read; restore the objects, or run `anabranch tier give-up {stream} --through NUMBER` for each",
        counted(unreadable, "range")
    );
    Ok(())
}
