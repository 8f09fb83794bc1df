//! Lists queues or channels, and finds one by its name.

use crate::args::Listing;
use crate::output::{self, timestamp};
use anabranch_client::proto::{Channel, ListChannelsRequest, ListQueuesRequest, Queue};
use anabranch_client::{Client, Error, ErrorKind, stream_ref};
use anabranch_types::AttachmentKind;
use anyhow::{Context, bail};
use clap::Args;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::SystemTime;

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Name or ARN of a stream [default: all streams].
    #[arg(long)]
    stream: Option<String>,
    #[command(flatten)]
    listing: Listing,
}

#[derive(Serialize)]
pub(crate) struct Identity {
    pub name: String,
    pub arn: String,
    pub stream: String,
    pub created: Option<String>,
}

impl Identity {
    fn new(name: &str, arn: &str, stream_arn: &str, created: Option<String>) -> Self {
        let stream = stream_arn.rsplit('/').next().unwrap_or_default().to_owned();
        Identity { name: name.to_owned(), arn: arn.to_owned(), stream, created }
    }

    pub fn of_queue(queue: &Queue) -> Self {
        Self::new(&queue.name, &queue.arn, &queue.stream_arn, time_text(queue.created))
    }

    pub fn of_channel(channel: &Channel) -> Self {
        Self::new(&channel.name, &channel.arn, &channel.stream_arn, time_text(channel.created))
    }

    pub fn print_created(&self, kind: AttachmentKind, listing: Listing) -> anyhow::Result<()> {
        output::list(listing, self, |one| format!("created {kind} {} of {}: {}", one.name, one.stream, one.arn))
    }
}

pub(crate) fn time_text(time: Option<impl TryInto<SystemTime>>) -> Option<String> {
    time?.try_into().ok().map(timestamp)
}

async fn all(client: &Client, kind: AttachmentKind, stream: Option<&str>) -> Result<Vec<Identity>, Error> {
    let mut found = Vec::new();
    let mut next_token = None;
    loop {
        let stream = stream.and_then(stream_ref);
        next_token = match kind {
            AttachmentKind::Queue => {
                let request = ListQueuesRequest { stream, next_token, max_results: None };
                let page = client.call(request, |c, it| async move { c.queues().list_queues(it).await }).await?;
                found.extend(page.queues.iter().map(Identity::of_queue));
                page.next_token
            }
            AttachmentKind::Channel => {
                let request = ListChannelsRequest { stream, next_token, max_results: None };
                let page = client.call(request, |c, it| async move { c.channels().list_channels(it).await }).await?;
                found.extend(page.channels.iter().map(Identity::of_channel));
                page.next_token
            }
        };
        if next_token.is_none() {
            return Ok(found);
        }
    }
}

pub(crate) async fn list(client: &Client, kind: AttachmentKind, args: ListArgs) -> anyhow::Result<()> {
    let found = all(client, kind, args.stream.as_deref()).await?;
    // The API returns an empty list for a misspelled stream.
    if let Some(stream) = args.stream.as_deref().filter(|_| found.is_empty())
        && let Err(error) = client.describe_stream(stream).await
        && error.kind() == ErrorKind::NotFound
    {
        return Err(error.into());
    }
    output::list(args.listing, &BTreeMap::from([(format!("{kind}s"), &found)]), |_| {
        let rows = found.iter().map(|one| [one.name.clone(), one.stream.clone(), one.arn.clone()]);
        output::table(["NAME", "STREAM", "ARN"], rows)
    })
}

/// The ARN for a name or an ARN. After the restore of a stream, several can have the same name.
pub(crate) async fn resolve(client: &Client, kind: AttachmentKind, name: &str) -> anyhow::Result<String> {
    let name = name.trim();
    if name.starts_with("arn:") {
        return Ok(name.to_owned());
    }
    let mut found =
        all(client, kind, None).await.with_context(|| format!("cannot look up the ARN of {kind} {name}"))?;
    found.retain(|one| one.name == name);
    match found.as_slice() {
        [] => bail!("no {kind} is named {name}; `anabranch {kind} ls` lists them"),
        [one] => Ok(one.arn.clone()),
        several => {
            let choices: Vec<_> = several.iter().map(|one| format!("{} (stream {})", one.arn, one.stream)).collect();
            bail!("{} {kind}s are named {name}; use one of their ARNs: {}", choices.len(), choices.join(", "))
        }
    }
}
