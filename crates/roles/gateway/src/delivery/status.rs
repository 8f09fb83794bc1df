//! The status of a channel's delivery. The lag is measured from the cursors, so it also grows if no worker runs.

use super::ChannelHandle;
use anabranch_catalog::Shard;
use anabranch_channel::{Cursor, Progress, Stage, utc};
use anabranch_cluster::ReadRequest;
use anabranch_service::ChannelDelivery;
use anabranch_types::limits::RETENTION_MIN;
use anabranch_types::{Monotonic, Timestamp};
use std::time::Duration;

/// Shards that are read at the same time.
const CONCURRENT_READS: usize = 8;
/// A lag that exceeds the freshness by this much is part of the status reason.
const LATE_AFTER: Duration = Duration::from_secs(60);

impl ChannelHandle {
    pub async fn status(&self, progress: &Progress) -> ChannelDelivery {
        let cursor = |shard: &Shard| progress.cursors.get(&shard.epoch()).copied().unwrap_or(self.first_cursor(shard));
        let mut shards: Vec<_> = self.map.shards().iter().map(|shard| (shard, cursor(shard))).collect();
        shards.retain(|(_, cursor)| cursor.stage != Stage::Finished);
        shards.sort_by_key(|(_, cursor)| cursor.since);

        let now = self.gateway.now();
        let deadline = self.deadline();
        let mut oldest = now;
        for some in shards.chunks(CONCURRENT_READS) {
            let mut reads = Vec::new();
            for (shard, cursor) in some {
                if cursor.since < oldest {
                    reads.push(self.oldest_waiting(shard, cursor, deadline));
                }
            }
            oldest = futures::future::join_all(reads).await.into_iter().flatten().fold(oldest, Timestamp::min);
        }

        // During an outage of the store, no step gets far enough to log an expiry. The retention may have been raised
        // since, so check every cursor that is older than the shortest one.
        let mut totals = progress.totals;
        let horizon = now.minus(RETENTION_MIN);
        for (shard, cursor) in &shards {
            if self.gateway.env.clock.monotonic() >= deadline {
                break;
            }
            if cursor.since >= horizon && cursor.next >= self.map.stream.kept_from(shard.id) {
                continue;
            }

            // An old cursor alone proves no loss: the cluster may have been stopped.
            let Ok(tip) = self.probe(shard, cursor.next).await else { continue };
            let may_have_lost = match cursor.stage {
                Stage::Uploading(range) => range.arrival < tip.visible_from,
                _ => tip.newest.is_none_or(|newest| newest >= cursor.next),
            };
            if may_have_lost {
                totals.include(cursor.expiry(tip.visible_from));
            }
        }

        ChannelDelivery {
            lag: Duration::from_millis(now.millis_since(oldest)),
            delivered_records: totals.records,
            delivered_bytes: totals.bytes,
            delivered_objects: totals.objects,
            dead_letter_records: totals.dead_letters,
            expired_records: totals.expired_records,
            expired: totals.expired,
            failure: progress.failure.as_ref().map(|(_, reason)| reason.clone()),
        }
    }

    /// The status if it can be read, and a sentence about each problem.
    pub(crate) async fn describe(&self) -> (Option<ChannelDelivery>, Option<String>) {
        let status = match self.gateway.channel_progress(self.key()).await {
            Ok(progress) => self.status(&progress).await,
            Err(error) => return (None, Some(format!("The channel's progress cannot be read. {}", error.message))),
        };

        let mut problems = Vec::from_iter(status.failure.iter().map(|reason| format!("Delivery fails: {reason}.")));
        if status.failure.is_some() || status.lag > self.settings().freshness + LATE_AFTER {
            let lag = status.lag.as_secs();
            let retention = self.map.stream.retention.as_secs();
            problems.push(format!("Delivery is {lag} s behind, and records expire after {retention} s."));
        }

        if let Some((from, until)) = status.expired {
            let records = match status.expired_records {
                0 => "Records may have".to_owned(),
                count => format!("{count} or more records have"),
            };
            problems.push(format!("{records} expired undelivered or become corrupt or undecryptable."));
            problems.push(format!("They arrived from {} to {}.", utc(from), utc(until)));
        }
        (Some(status), (!problems.is_empty()).then(|| problems.join(" ")))
    }

    /// When the shard's first undelivered record arrived, or the earliest possible time if the shard cannot be read.
    async fn oldest_waiting(&self, shard: &Shard, cursor: &Cursor, deadline: Monotonic) -> Option<Timestamp> {
        match cursor.stage {
            Stage::Finished => None,
            Stage::Uploading(range) => Some(range.arrival),
            Stage::Reading => {
                let read = ReadRequest { records_max: 1, bytes_max: 1, ..self.request(shard, cursor.next) };
                match self.gateway.read_on_leader(read, deadline).await {
                    Ok(reply) if !reply.records.is_empty() || reply.millis_behind_latest == 0 => {
                        reply.records.first().map(|record| record.arrival)
                    }
                    _ => Some(cursor.since),
                }
            }
        }
    }
}
