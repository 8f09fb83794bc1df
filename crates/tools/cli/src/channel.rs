//! `anabranch channel`: manages the channels that write streams to S3 buckets.

mod create;
mod describe;

use crate::Connection;
use crate::args::Listing;
use crate::attachment::{self, ListArgs, resolve};
use crate::output::{lag, print};
use crate::values::seconds;
use anabranch_client::Client;
use anabranch_client::proto::{DeleteChannelRequest, UpdateChannelRequest};
use anabranch_types::AttachmentKind;
use anyhow::bail;
use clap::{Args, Subcommand};

const KIND: AttachmentKind = AttachmentKind::Channel;

#[derive(Debug, Args)]
pub struct ChannelArgs {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start to write the new records of an on-demand stream to a bucket.
    Create(Box<create::CreateArgs>),
    /// List the channels.
    #[command(alias = "list")]
    Ls(ListArgs),
    /// Show a channel's settings, its lag, its totals and any problem of its delivery.
    Describe {
        /// Name or ARN of the channel.
        channel: String,
        #[command(flatten)]
        listing: Listing,
    },
    /// Change a channel's freshness.
    Update {
        /// Name or ARN of the channel.
        channel: String,
        /// The longest time that a record waits for its object, from 10s to 15m.
        #[arg(long, value_name = "DURATION", value_parser = seconds::<10, 900>)]
        freshness: u32,
    },
    /// Delete a channel. The bucket keeps its objects.
    Delete {
        /// Name or ARN of the channel.
        channel: String,
        /// Delete it even if records are waiting. They never reach the bucket.
        #[arg(long)]
        force: bool,
    },
}

pub(crate) async fn run(args: ChannelArgs) -> anyhow::Result<()> {
    let client = &args.connection.open().await?;
    match args.command {
        Command::Create(args) => create::run(client, *args).await,
        Command::Ls(args) => attachment::list(client, KIND, args).await,
        Command::Describe { channel, listing } => {
            describe::run(client, &resolve(client, KIND, &channel).await?, listing).await
        }
        Command::Update { channel, freshness } => {
            let channel_arn = resolve(client, KIND, &channel).await?;
            let request = UpdateChannelRequest { channel_arn, freshness_seconds: Some(freshness) };
            client.call(request, |c, it| async move { c.channels().update_channel(it).await }).await?;
            print(&format!("updated channel {channel}"))
        }
        Command::Delete { channel, force } => delete(client, &channel, force).await,
    }
}

async fn delete(client: &Client, name: &str, force: bool) -> anyhow::Result<()> {
    let channel_arn = resolve(client, KIND, name).await?;
    if !force {
        match describe::get(client, &channel_arn).await?.delivery.map(|delivery| delivery.lag_millis) {
            Some(0) => {}
            None => bail!("the progress of channel {name} cannot be read, so records may be waiting; use --force"),
            millis => bail!(
                "channel {name} is {} behind, and its waiting records would never reach the bucket; stop the \
                 producers and wait for a lag of 0s, or use --force",
                lag(millis)
            ),
        }
    }
    let request = DeleteChannelRequest { channel_arn };
    client.call_once(request, |c, it| async move { c.channels().delete_channel(it).await }).await?;
    print(&format!("deleted channel {name}"))
}
