//! `anabranch queue describe`.

use crate::args::Listing;
use crate::attachment::{Identity, time_text};
use crate::output::{self, cell, facts};
use anabranch_client::proto::{CountQueueRecordsRequest, DescribeQueueRequest};
use anabranch_client::{Client, Error};
use anyhow::Context;
use serde::Serialize;

#[derive(Serialize)]
struct Description {
    #[serde(flatten)]
    identity: Identity,
    start: Option<String>,
    visibility_timeout_seconds: u32,
    max_receive_count: u32,
    counts: Option<Counts>,
}

#[derive(Serialize, Clone)]
pub(super) struct Counts {
    visible: u64,
    has_more_visible: bool,
    in_flight: u64,
    pub dead_letters: u64,
    dead_letters_in_flight: u64,
    oldest_arrival: Option<String>,
}

pub(super) async fn count(client: &Client, arn: &str) -> Result<Counts, Error> {
    let request = CountQueueRecordsRequest { queue_arn: arn.to_owned() };
    let counts = client.call(request, |c, it| async move { c.queue_records().count_queue_records(it).await }).await?;
    Ok(Counts {
        visible: counts.visible,
        has_more_visible: counts.has_more_visible,
        in_flight: counts.in_flight,
        dead_letters: counts.dead_letters,
        dead_letters_in_flight: counts.dead_letters_in_flight,
        oldest_arrival: time_text(counts.oldest_arrival),
    })
}

/// Prints the settings even if counting fails.
pub(super) async fn run(client: &Client, arn: &str, listing: Listing) -> anyhow::Result<()> {
    let request = DescribeQueueRequest { queue_arn: arn.to_owned() };
    let described = client.call(request, |c, it| async move { c.queues().describe_queue(it).await }).await?;
    let queue = described.queue.unwrap_or_default();
    let counts = count(client, arn).await;
    let attributes = queue.attributes.unwrap_or_default();
    let description = Description {
        identity: Identity::of_queue(&queue),
        start: time_text(queue.start),
        visibility_timeout_seconds: attributes.visibility_timeout_seconds(),
        max_receive_count: attributes.max_receive_count(),
        counts: counts.clone().ok(),
    };
    output::list(listing, &description, to_text)?;
    counts.map(drop).context("cannot count the queue's records")
}

fn to_text(queue: &Description) -> String {
    let counts = queue.counts.as_ref();
    let limit = queue.max_receive_count;
    let visible = counts.map(|counts| format!("{}{}", counts.visible, if counts.has_more_visible { "+" } else { "" }));
    facts([
        ("name", queue.identity.name.clone()),
        ("arn", queue.identity.arn.clone()),
        ("stream", queue.identity.stream.clone()),
        ("created", cell(queue.identity.created.as_ref())),
        ("start", cell(queue.start.as_ref())),
        ("visibility timeout", format!("{}s", queue.visibility_timeout_seconds)),
        ("max receive count", if limit == 0 { "no limit".to_owned() } else { limit.to_string() }),
        ("visible", cell(visible)),
        ("in flight", cell(counts.map(|counts| counts.in_flight))),
        ("dead letters", cell(counts.map(|counts| counts.dead_letters))),
        ("oldest record", cell(counts.and_then(|counts| counts.oldest_arrival.as_ref()))),
    ])
}
