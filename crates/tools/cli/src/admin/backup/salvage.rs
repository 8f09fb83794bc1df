//! `anabranch backup salvage`.

use super::text;
use crate::admin::ClientArgs;
use crate::output::note;
use anabranch_backup::{Job, S3Options, Salvaged, ShardEnd, Source, Survivors};
use anyhow::{bail, ensure};
use std::path::PathBuf;

const UNKNOWN: &str = "A survivor may have lagged, and cannot know by how much. Acknowledged records after the last one \
    of a shard that is not sealed may be lost, and so may later streams, shards and checkpoints. The last records may \
    include some that were never acknowledged. After a planned stop of all nodes, salvage each of them: the last \
    salvage then has every acknowledged record.";

pub(super) async fn open(
    job: &Job<'_>,
    dirs: &[PathBuf],
    (tier, s3): (Option<&str>, &S3Options),
    refers_to_tier: bool,
) -> anyhow::Result<Survivors> {
    // Every log segment and store is open at once. If the limit stays too low, the report names the unread parts.
    crate::raise_open_file_limit();
    let mut survivors = Survivors::open(job, dirs).await?;
    survivors.refers_to_tier = refers_to_tier;
    match (tier, survivors.tier_location()) {
        (None, Some(location)) if !refers_to_tier => bail!(
            "older records are in the tier: pass --tier {} to copy them, --refer-to-tier to name their objects, or \
             --tier none to leave them out",
            location.escape_debug()
        ),
        (Some("none") | None, _) => {}
        (Some(location), _) => survivors.open_tier(location, s3).await?,
    }
    Ok(survivors)
}

pub(super) async fn run(
    job: &Job<'_>,
    survivors: &Survivors,
    take_over: bool,
    client: &ClientArgs,
) -> anyhow::Result<()> {
    let salvaged = job.salvage(survivors, take_over).await?;
    client.print(&salvaged, &describe(&salvaged))?;
    note(UNKNOWN);
    let backup = &salvaged.created.backup;
    backup.problems.iter().for_each(|problem| note(&format!("WARNING: {problem}")));
    let is_whole = backup.problems.is_empty() && backup.missing.is_empty();
    ensure!(is_whole, "backup {} exists and can be restored, but lacks the parts listed above", backup.id);
    Ok(())
}

fn describe(salvaged: &Salvaged) -> String {
    let width = salvaged.shards.iter().map(|shard| shard.stream.len()).fold("STREAM".len(), usize::max);
    let row = |[stream, shard, source, arrival, number]: [&str; 5]| {
        format!("{stream:<width$}  {shard:<20}  {source:<11}  {arrival:<24}  {number}\n")
    };
    let mut lines = row(["STREAM", "SHARD", "SOURCE", "LAST ARRIVAL", "LAST SEQUENCE NUMBER"]);
    for ShardEnd { stream, shard_id, last_sequence_number, last_arrival, source } in &salvaged.shards {
        let source = match source {
            Source::Sealed => "sealed",
            Source::Survivor => "survivor",
            Source::Backup => "backup",
            Source::NoSurvivor => "no_survivor",
            Source::UnknownKey => "unknown_key",
            Source::Diverged => "diverged",
        };
        let [arrival, number] = [last_arrival, last_sequence_number].map(|last| last.as_deref().unwrap_or("-"));
        lines += &row([stream, shard_id, source, arrival, number]);
    }
    if let (Some(from), Some(time)) = (&salvaged.tables_from, &salvaged.tables_time) {
        lines += &format!("tables and consumer groups are from {from}, as of {time}\n");
    }
    lines.extend(salvaged.reset_checkpoints.iter().map(|change| format!("{change}\n")));
    lines + &text::created(&salvaged.created)
}
