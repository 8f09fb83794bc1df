//! The result of a salvage.

use crate::create::Created;
use serde::Serialize;
use std::collections::BTreeMap;

pub(super) const NEWER_CATALOG: &str = "salvage a node with a newer catalog, and then this one again";

/// A salvaged backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Salvaged {
    #[serde(flatten)]
    pub created: Created,
    pub shards: Vec<ShardEnd>,
    /// The data directory or the backup that had the newest tables and consumer groups.
    pub tables_from: Option<String>,
    /// When those were current, in RFC 3339.
    pub tables_time: Option<String>,
    /// The checkpoints that were ahead of the catalog.
    pub reset_checkpoints: Vec<String>,
}

/// The last record of a shard in the backup. Both values are `None` if it has no unexpired record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ShardEnd {
    pub stream: String,
    pub shard_id: String,
    pub last_sequence_number: Option<String>,
    /// In RFC 3339.
    pub last_arrival: Option<String>,
    pub source: Source,
}

/// What determines the end of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// A survivor has the shard up to its seal, so no record follows.
    Sealed,
    /// The end of a survivor's log.
    Survivor,
    /// The previous backup is ahead of these survivors.
    Backup,
    /// No salvage has had a replica of it.
    NoSurvivor,
    /// The next record is encrypted with a data key that the catalog lacks.
    UnknownKey,
    /// The survivor has later records, but not the last one of the previous backup.
    Diverged,
}

/// One line per stream and kind of loss.
pub(super) fn shard_problems(shards: &[ShardEnd]) -> Vec<String> {
    let mut counts: BTreeMap<(&str, Source), usize> = BTreeMap::new();
    shards.iter().for_each(|shard| *counts.entry((&shard.stream, shard.source)).or_default() += 1);
    let describe = |((stream, source), count)| {
        let problem = match source {
            Source::Sealed | Source::Survivor | Source::Backup => return None,
            Source::NoSurvivor => "have no survivor: salvage the other nodes too, if any are left".to_owned(),
            Source::UnknownKey => format!("end at a data key that the catalog lacks: {NEWER_CATALOG}"),
            Source::Diverged => {
                "differ from the previous backup, which is kept: salvage to a new location too".to_owned()
            }
        };
        Some(format!("{count} shards of {stream} {problem}"))
    };
    counts.into_iter().filter_map(describe).collect()
}
