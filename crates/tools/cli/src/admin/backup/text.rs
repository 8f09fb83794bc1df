//! The text output of the backup commands.

use anabranch_backup::{
    Cancelled, CorruptObject, Created, Gap, MissingRange, Pruned, Restored, ShardGap, Summary, TierReferences, Verified,
};

/// How many shards of a gap are printed. The JSON output has all.
const SHARDS_MAX: usize = 10;

pub(super) const VERIFY_REMEDY: &str = "the location has corrupt objects. If they break the newest backup, run \
    `anabranch backup create` now, which uploads their records again. Older backups stay corrupt until they are pruned";

pub(super) const GAPS_REMEDY: &str = "the backup is incomplete, because the cluster could not read some of its data. It \
    has all the rest, which `anabranch backup restore --allow-gaps` restores. Start any stopped node, and look for a lost \
    majority or a failing tier in `anabranch health`: each backup tries again. Records that were given up in the tier \
    stay a gap until they expire or are trimmed";

fn missing(ranges: &[MissingRange]) -> String {
    first_missing(ranges, SHARDS_MAX)
}

pub(super) fn first_missing(ranges: &[MissingRange], lines_max: usize) -> String {
    let lines = ranges.iter().take(lines_max).map(|MissingRange { stream, shard_id, from, until }| {
        format!("gap in {stream}: the records of {shard_id} between {from} and {until} were unreadable\n")
    });
    let more = ranges.len().checked_sub(lines_max + 1).map(|more| format!("and {} more gaps\n", more + 1));
    lines.chain(more).collect()
}

fn problems(problems: &[String]) -> String {
    problems.iter().map(|problem| format!("problem: {problem}\n")).collect()
}

fn references(backup: &Summary) -> String {
    let line = |TierReferences { bytes, kept_until }: &TierReferences| {
        format!(
            "refers to {bytes} bytes in the tier, which the counts omit; after {kept_until}, the tier can delete those that the cluster no longer has\n"
        )
    };
    backup.tier.iter().map(line).collect()
}

pub(super) fn list(backups: &[Summary]) -> String {
    let head = format!("{:<22}{:>7}{:>8}{:>8}{:>14}{:>16}", "ID", "STREAMS", "TABLES", "GROUPS", "RECORDS", "BYTES");
    let rows = backups.iter().map(|backup| {
        let Summary { id, streams, tables, consumer_groups, records, bytes, cluster, .. } = backup;
        let origin =
            if backup.salvaged { "salvaged from stopped nodes, so its records end before its time\n" } else { "" };
        let gaps = origin.to_owned() + &references(backup) + &missing(&backup.missing) + &problems(&backup.problems);
        let gaps = gaps.lines().map(|line| format!("  {line}\n")).collect::<String>();
        format!("{id:<22}{streams:>7}{tables:>8}{consumer_groups:>8}{records:>14}{bytes:>16}  {cluster}\n{gaps}")
    });
    format!("{head}  CLUSTER\n{}", rows.collect::<String>())
}

fn contents(backup: &Summary) -> String {
    let Summary { streams, tables, consumer_groups, records, bytes, .. } = backup;
    format!("{streams} streams, {tables} tables, {consumer_groups} consumer groups, {records} records, {bytes} bytes")
}

fn deleted(ids: &[String]) -> String {
    ids.iter().map(|id| format!("deleted backup {id}\n")).collect()
}

pub(super) fn created(created: &Created) -> String {
    let Created { backup, uploaded_records, uploaded_bytes, .. } = created;
    let uploaded = format!("uploaded {uploaded_records} records, {uploaded_bytes} bytes");
    let rest = references(backup) + &missing(&backup.missing) + &deleted(&created.deleted);
    format!("created backup {}: {}\n{uploaded}\n{rest}", backup.id, contents(backup))
}

pub(super) fn pruned(Pruned { deleted: ids, deleted_objects, deleted_bytes }: &Pruned) -> String {
    format!("{}deleted {deleted_objects} objects, {deleted_bytes} bytes", deleted(ids))
}

pub(super) fn verified(
    Verified { intact, objects, bytes, corrupt, missing: gaps, problems: salvages, .. }: &Verified,
) -> String {
    let mut text = String::new();
    for CorruptObject { object, fault, stream, records, backups } in corrupt {
        let holds = stream.as_ref().map(|stream| format!(" holds {records} records of {stream} and"));
        text += &format!("{object} {fault}\n  it{} breaks {}\n", holds.unwrap_or_default(), backups.join(", "));
    }
    text.extend(
        gaps.iter().map(|(id, ranges)| format!("backup {id} has gaps:\n{}", first_missing(ranges, ranges.len()))),
    );
    text.extend(salvages.iter().map(|(id, lines)| format!("backup {id} is incomplete:\n{}", problems(lines))));
    text + &format!("read {objects} objects, {bytes} bytes: {} backups are intact", intact.len())
}

pub(super) fn restored(restored: &Restored) -> String {
    let mut text = format!("restored backup {}: {}", restored.backup.id, contents(&restored.backup));
    text += &match restored.gaps.iter().map(|gap| gap.records).sum::<u64>() {
        0 => "\n".to_owned(),
        skipped => format!(", except for {skipped} of those records\n"),
    };
    let began = &restored.backup.created;
    text += &if restored.backup.salvaged {
        format!(
            "it was salvaged at {began}, but its records end earlier: the salvage has printed each shard's last one\n"
        )
    } else {
        format!("the backup began at {began}\n")
    };
    if let Some(TierReferences { bytes, .. }) = restored.backup.tier {
        text += &if restored.copied_from_tier {
            format!("its records in the tier, about {bytes} more bytes, were copied into this cluster\n")
        } else {
            format!("{bytes} more bytes are in the tier and were not read; `anabranch tier verify` reads them\n")
        };
    }
    if let Some(time) = &restored.borrowed_until {
        text += &format!("they are borrowed until {time}; their owner may then delete those that it no longer needs\n");
    }
    text += &first_missing(&restored.backup.missing, restored.backup.missing.len());
    text += &problems(&restored.backup.problems);
    for Gap { stream, object, fault, records, shards } in &restored.gaps {
        text += &format!("gap in {stream}: {records} records were not restored, because {object} {fault}\n");
        let shards = shards.as_deref().unwrap_or_default();
        for ShardGap { shard_id, after, before } in shards.iter().take(SHARDS_MAX) {
            let after = after.as_deref().unwrap_or("its start");
            let before = before.as_deref().unwrap_or("its end");
            text += &format!("  {shard_id} may lack records between {after} and {before}\n");
        }
        if shards.len() > SHARDS_MAX {
            text += &format!("  and so may {} more shards\n", shards.len() - SHARDS_MAX);
        }
    }
    for (stream, reason) in &restored.undecryptable_streams {
        text += &format!("gap in {stream}: its encrypted records are restored but cannot be read: {reason}\n");
    }
    text
}

pub(super) fn cancelled(Cancelled { id, deleting_streams, .. }: &Cancelled) -> String {
    let text = format!("cancelled the restore of backup {id}");
    match deleting_streams {
        0 => text,
        count => format!("{text}\n{count} of its streams are still being deleted: `anabranch stream ls` shows them"),
    }
}

pub(super) fn warnings(restored: &Restored) -> Vec<String> {
    let mut warnings = Vec::new();
    for (stream, count) in &restored.expired_records {
        let count = if restored.expired_streams.contains(stream) { format!("all {count}") } else { count.to_string() };
        warnings.push(format!(
            "{count} records of {stream} are older than its retention period and expire now: to keep them, run \
             `anabranch upgrade finish`, delete the stream and restore it with --stream"
        ));
    }
    warnings
}
