//! Decides what a series deletes once its next backup is stored.

use crate::bounds::ExportBounds;
use crate::manifest::{Manifest, ObjectRef, uploader_of};
use crate::prune::Garbage;
use anabranch_coordination::Identity;
use anabranch_types::StreamUid;
use std::collections::{BTreeMap, BTreeSet};

/// A stored backup of the series.
pub(super) struct Backup {
    pub manifest: Manifest,
    pub bounds: BTreeMap<StreamUid, ExportBounds>,
    /// Its tables and consumer groups.
    pub identities: BTreeSet<Identity>,
}

/// The backup before the new one.
pub(super) struct Old<'a> {
    pub backup: &'a Backup,
    /// The id of the newest backup that is not replaced. No other backup uses an object that a later one uploaded.
    pub kept: &'a str,
    pub is_pinned: bool,
}

pub(super) struct New<'a> {
    pub backup: &'a Backup,
    /// Includes the segments that a merge replaced in the same upload.
    pub uploaded: &'a [ObjectRef],
    /// Whether a stream did not continue the old backup.
    pub has_diverged: bool,
    /// Whether the next backup must not replace it.
    pub is_kept: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Succession {
    /// The id of the backup whose manifest must be deleted, before any of the garbage.
    pub replaced: Option<String>,
    /// The objects that no backup uses after that.
    pub garbage: Garbage,
    /// [`Old::kept`] for the next decision.
    pub kept: String,
}

/// `old` is `None` for the first backup of a series, which must be kept.
pub(super) fn decide(old: Option<&Old<'_>>, new: &New<'_>) -> Succession {
    let replaced = old.filter(|old| !old.stays(new)).map(|old| &old.backup.manifest);
    let kept_before = match old {
        Some(old) if replaced.is_some() => old.kept,
        Some(old) => old.backup.manifest.id.as_str(),
        None => "",
    };
    let used: BTreeSet<&str> = new.backup.manifest.objects().map(|object| object.name.as_str()).collect();
    let candidates = new.uploaded.iter().chain(replaced.into_iter().flat_map(Manifest::objects));
    let garbage = candidates
        .filter(|object| uploader_of(&object.name) > Some(kept_before))
        .filter(|object| !used.contains(object.name.as_str()))
        .map(|object| (object.name.clone(), object.bytes))
        .collect();
    let kept = if new.is_kept { new.backup.manifest.id.as_str() } else { kept_before };
    Succession { replaced: replaced.map(|manifest| manifest.id.clone()), garbage, kept: kept.to_owned() }
}

impl Old<'_> {
    fn stays(&self, new: &New<'_>) -> bool {
        self.backup.manifest.id == self.kept
            || self.is_pinned
            || new.has_diverged
            || self.backup.has_more_than(new.backup)
    }
}

impl Backup {
    /// Whether a stream, table or consumer group was deleted, a stream trimmed, or a retention period shortened. That
    /// may be a mistake, and this backup is then the way back. The last complete backup stays too.
    fn has_more_than(&self, next: &Backup) -> bool {
        let is_reduced = |(uid, own): (&StreamUid, &ExportBounds)| {
            next.bounds.get(uid).is_none_or(|next| next.after.keeps_less_than(&own.before))
        };
        self.bounds.iter().any(is_reduced)
            || self.manifest.is_complete() && !next.manifest.is_complete()
            || !self.identities.is_subset(&next.identities)
    }
}

#[cfg(test)]
mod tests;
