//! Restores a backup into an empty cluster, or chosen streams into any cluster.
//!
//! A backup has three parts. The *manifest* lists its objects. The *state* has each stream's rows of the catalog (its
//! *image*), the tables, and the progress of consumer groups and queues. *Segments* hold the records, as chunks with
//! their original sequence numbers. This code runs in the command. It reads those parts, and sends them as [`Call`]s to
//! one node, whose side is in `service/restore.rs`.
//!
//! 1. Choose the backup, and *pin* it: an object in the repository keeps a prune from deleting it.
//! 2. Check the backup and the cluster, and choose a recovery generation above all earlier ones. New records carry it,
//!    so their numbers are above those of every record that was lost.
//! 3. Record the restore in the catalog. From now on, clients cannot see what it creates.
//! 4. Create the streams, with all their shards open. Their records do not age until step 7.
//! 5. Import the *references*: older records for which the backup only names objects in the tier. The shards *borrow*
//!    those objects, which means that they read them in place. A stream that is renamed, or chosen from another
//!    cluster, gets a copy of their records instead. Then import the tables and consumer groups.
//! 6. For each stream, import its segments in order, and then its queues. *Seal* the shards that were closed in the
//!    backup, so that they accept no more records.
//! 7. Finish the restore in the catalog, which shows everything to clients at once.
//!
//! Every step is idempotent, and the command keeps no local state. A second run finds the *pending* restore in the
//! catalog, takes its backup and generation, and repeats the steps. It skips the segments that the shards already have.

mod checks;
mod choice;
mod rename;
mod target;

pub use target::{Cancelled, cancel_restore};

use crate::call::Call;
use crate::error::{BackupError, failed, survivable, unreadable};
use crate::gap::Gap;
use crate::import::{Import, Imported, Imports, Skipped};
use crate::job::{Job, mebibytes};
use crate::manifest::{Manifest, State, Summary, stream_of};
use crate::node::{Node, STREAMS_AT_ONCE};
use crate::prune::pin_name;
use crate::references::{ReferenceImport, TierReader};
use crate::repository::{PIN, SKIPPED};
use crate::salvage::Origin;
use anabranch_catalog::{RESTORE_GAP_LEVEL, RESTORE_REMEDY};
use anabranch_coordination::encode;
use anabranch_types::{StreamName, StreamUid, Timestamp};
use futures::future::LocalBoxFuture;
use futures::{StreamExt, TryStreamExt};
use serde::Serialize;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use target::{During, Target};

/// A call carries table rows up to this size, and then one more row.
const ROWS_BYTES: usize = 512 << 10;

/// The choices of a restore.
#[derive(Debug, Clone, Default)]
pub struct RestoreOptions {
    /// The backup. The default is the one that is partly restored, or else the newest that has a chosen stream.
    pub id: Option<String>,
    /// The names of the chosen streams. Without any, the whole cluster is restored.
    pub streams: BTreeSet<String>,
    /// Restores the one chosen stream as a copy with this name.
    pub new_name: Option<StreamName>,
    /// The recovery generation. The default is the next one that the repository has not recorded.
    pub generation: Option<u8>,
    /// Shorter retention periods are raised to this one.
    pub retention_min: Duration,
    /// Continue past unreadable segments and data keys.
    pub allow_gaps: bool,
}

impl RestoreOptions {
    /// The names that the chosen streams get in the cluster.
    fn names(&self) -> BTreeSet<String> {
        self.new_name.as_ref().map_or_else(|| self.streams.clone(), |name| [name.to_string()].into())
    }
}

/// A finished restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Restored {
    #[serde(flatten)]
    pub backup: Summary,
    /// The recovery generation of new records.
    pub generation: u8,
    /// The master keys that every gateway needs for the encrypted records.
    pub master_keys: BTreeSet<String>,
    /// The streams whose records are all older than their retention period, and so expire at once. That happens only
    /// below feature level 30.
    pub expired_streams: Vec<String>,
    /// How many records of each stream expire at once. Streams with none are left out.
    pub expired_records: BTreeMap<String, u64>,
    /// The streams with a data key that the node cannot unwrap, and the reason.
    pub undecryptable_streams: BTreeMap<String, String>,
    pub gaps: Vec<Gap>,
    /// Whether the cluster got its own copy of the records that the backup refers to.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub copied_from_tier: bool,
    /// In RFC 3339. From then on, another cluster may delete objects that this one reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub borrowed_until: Option<String>,
}

/// A backup that has passed the checks, reduced to what the options select.
struct Prepared {
    manifest: Manifest,
    state: State,
    /// The result so far.
    restored: Restored,
}

struct ImportedStream {
    name: String,
    imported: Imported,
    /// Whether all its records are older than its retention period.
    has_expired: bool,
}

/// Adds the ways past an unreadable segment to its error.
pub(crate) fn with_remedy(error: BackupError) -> BackupError {
    let BackupError::Object { .. } = error else { return error };
    let remedy = "repair it from a copy, or run the command again with --allow-gaps to restore all other records";
    BackupError::Failed(format!("{error}: {remedy}"))
}

/// Adds the ways past an unreadable manifest or state to its error.
fn use_another(error: BackupError) -> BackupError {
    let BackupError::Object { .. } = error else { return error };
    BackupError::Failed(format!("{error}: repair it from a copy, or choose another backup with --id"))
}

/// The object that keeps backup `id` from being pruned. A restore of chosen streams has its own, because its cluster may
/// have pinned that backup for another reason.
fn pin_of(id: &str, target: &Target, options: &RestoreOptions) -> String {
    let pin = pin_name(id, target.cluster.id);
    if options.streams.is_empty() {
        pin
    } else {
        format!("{pin}-{:08x}", crc_fast::crc32_iscsi(&encode(&options.names())))
    }
}

impl Job<'_> {
    /// Restores a backup, or continues its restore.
    ///
    /// # Errors
    /// [`BackupError`]. Once the restore has begun, the cluster hides what it restores until a run succeeds or
    /// [`cancel_restore`] undoes it.
    pub fn restore<'a>(
        &'a self,
        node: &'a dyn Node,
        options: &'a RestoreOptions,
    ) -> LocalBoxFuture<'a, Result<Restored, BackupError>> {
        Box::pin(async move {
            let target = Target::of(node).await?;
            rename::check(options)?;

            let id = self.choose_and_pin(&target, options).await?;
            let pin = pin_of(&id, &target, options);
            let mut skipped = self.skipped(&target, &pin).await?;
            if !skipped.segments.is_empty() && !options.allow_gaps {
                let remedy = "continue with --allow-gaps, or start over after `anabranch backup cancel-restore`";
                return failed(format!("an earlier run has skipped records: {remedy}"));
            }

            let tier = TierReader::through(node);
            let prepared = self.prepare(node, &tier, &target, &id, options).await;
            // This includes a run whose call to begin has failed, because the catalog may have recorded it anyway.
            let has_begun = target.pending().is_some() || prepared.is_ok();
            let result = match prepared {
                Ok(prepared) => self.run(node, &target, &tier, prepared, options, &mut skipped).await,
                Err(error) => Err(error),
            };

            // The next run continues a pending restore, and needs its pin and its list of skipped segments.
            if has_begun && result.as_ref().is_err_and(|error| !matches!(error, BackupError::RestoreEnded(_))) {
                (self.report)(&format!("the restore is unfinished: {RESTORE_REMEDY}"));
                return result;
            }
            if !skipped.segments.is_empty() {
                let _stale = self.repository.delete(&skipped.name).await;
            }
            // If another command has ended this restore, it may have begun a new one with the same pin.
            if result.is_ok() || !has_begun {
                let _expires = self.repository.delete(&pin).await;
            }
            result
        })
    }

    /// Returns the backup's id.
    async fn choose_and_pin(&self, target: &Target, options: &RestoreOptions) -> Result<String, BackupError> {
        // A wrong location or id fails here, before anything is written.
        self.repository.find(&self.repository.ids().await?, options.id.as_deref())?;
        let pinned = self.locked(async |lock| {
            let id = self.choose(target, options).await?;
            self.repository.touch(&pin_of(&id, target, options)).await?;
            lock.confirm().await.map(|()| id)
        });
        let error = match pinned.await {
            Ok(id) => return Ok(id),
            Err(error) => error,
        };

        // A read-only or full location accepts no pin, but must still be restorable.
        let id = self.choose(target, options).await?;
        self.warn(format!("nothing protects backup {id} from being pruned during the restore: {error}"));
        Ok(id)
    }

    /// What the earlier runs of the pending restore have skipped. Deletes the list of a cancelled one.
    async fn skipped(&self, target: &Target, pin: &str) -> Result<Skipped, BackupError> {
        let name = pin.replacen(PIN, SKIPPED, 1);
        let mut segments: BTreeSet<String> = survivable(self.repository.read_value(&name).await)?.unwrap_or_default();
        if target.pending().is_none() && !segments.is_empty() {
            let _stale = self.repository.delete(&name).await;
            segments.clear();
        }
        Ok(Skipped { name, segments })
    }

    /// Makes every check and chooses the generation. Only then does it delete the empty streams that the backup replaces.
    async fn prepare(
        &self,
        node: &dyn Node,
        tier: &TierReader<'_>,
        target: &Target,
        id: &str,
        options: &RestoreOptions,
    ) -> Result<Prepared, BackupError> {
        let (manifest, state, origin) = self.read_selection(target, id, options).await?;
        let replaced = self.check_target(node, target, id, &manifest, &state, options).await?;
        if !options.allow_gaps {
            self.check_complete(id, &manifest).await?;
        }

        let (master_keys, undecryptable_streams) = self.check_keys(node, &manifest, &state).await?;
        if let Some((stream, reason)) = undecryptable_streams.first_key_value().filter(|_| !options.allow_gaps) {
            return failed(format!(
                "the node cannot decrypt stream {stream}: {reason}. Give every gateway the key file of the old cluster \
                 and restore through a gateway, or pass --allow-gaps to restore without that key"
            ));
        }
        self.check_references(tier, (&manifest, &state), options).await?;

        let generation = self.generation(target, &manifest, options).await?;
        if !replaced.is_empty() {
            (self.report)(&format!("replacing the streams that were never used: {}", replaced.join(", ")));
            checks::remove_empty_streams(node, target, &state, &node.coordination(self.env).await?, false).await?;
        }

        let restored = Restored {
            backup: Summary { salvaged: origin.is_salvage(), ..manifest.summary() },
            generation,
            master_keys,
            expired_streams: Vec::new(),
            expired_records: BTreeMap::new(),
            undecryptable_streams,
            gaps: Vec::new(),
            copied_from_tier: false,
            borrowed_until: None,
        };
        Ok(Prepared { manifest, state, restored })
    }

    /// Reads the backup's manifest and state, and applies `--stream` and `--as` to them.
    async fn read_selection(
        &self,
        target: &Target,
        id: &str,
        options: &RestoreOptions,
    ) -> Result<(Manifest, State, Origin), BackupError> {
        let mut manifest = self.repository.manifest(id).await.map_err(use_another)?;
        if target.cluster.account != manifest.account {
            let theirs = &manifest.account;
            let own = &target.cluster.account;
            let reason = format!("the backup belongs to account {theirs}, but the cluster serves account {own}");
            return failed(format!("{reason}: set `account` on all nodes"));
        }

        let (mut state, origin) = self.repository.state_and_origin(&manifest).await.map_err(use_another)?;
        if !options.streams.is_empty() {
            choice::narrow(&mut manifest, &mut state, &options.streams)?;
        } else if options.id.is_none() {
            self.warn_of_empty_backup(&manifest).await?;
        }

        if let Some(name) = &options.new_name {
            if options.id.is_none() && target.pending().is_none() {
                self.check_removed_records(&manifest, &state).await?;
            }
            self.rename(&manifest, &mut state, name)?;
        }
        Ok((manifest, state, origin))
    }

    /// Takes steps 3 to 7.
    async fn run(
        &self,
        node: &dyn Node,
        target: &Target,
        tier: &TierReader<'_>,
        prepared: Prepared,
        options: &RestoreOptions,
        skipped: &mut Skipped,
    ) -> Result<Restored, BackupError> {
        let Prepared { manifest, mut state, mut restored } = prepared;
        (self.report)(&format!("restoring backup {}", manifest.id));
        // A pending restore is not begun again. If it was cancelled meanwhile, that call would start a new one.
        if target.pending().is_none() {
            restored.generation = begin(node, &manifest, &state, restored.generation, options).await?;
        }

        // All further calls name this restore, so that they fail once another command has cancelled it.
        let during = During { node, generation: restored.generation };
        let node: &dyn Node = &during;
        let is_paused = target.level >= RESTORE_GAP_LEVEL;
        if !is_paused {
            self.announce_expiry(&manifest, &state, options)?;
        }
        let uids = self.add_streams(node, &state, options.retention_min).await?;
        if is_paused {
            pause_expiry(node, &manifest, &state, &uids).await?;
        }

        // A shard accepts records only in order, and those in the tier are its oldest.
        let cluster = target.cluster.id;
        ReferenceImport { job: self, node, tier, cluster, manifest: &manifest, state: &state, uids: &uids, options }
            .run(&mut restored, skipped)
            .await?;

        // The rows of consumer groups and channels name their stream by its uid in the backup.
        state.coordination.move_groups(&uids, restored.generation).map_err(unreadable)?;
        restored.backup.consumer_groups = state.coordination.groups;
        // A cancellation removes the tables up to the backup's start, which precedes their snapshot.
        state.coordination.date_tables_until(manifest.created);
        self.import_coordination(node, &state.coordination.rows).await?;

        let shared = Imports::new(self, options.allow_gaps.then_some(skipped));
        let now = || if is_paused { Timestamp::EPOCH } else { self.env.clock.wall() };
        let horizon = |retention: Duration| now().minus(retention.max(options.retention_min));
        for stream in self.import_streams(node, &manifest, &state, &uids, &shared, &horizon).await? {
            let ImportedStream { name, imported, has_expired } = stream;
            restored.expired_streams.extend(has_expired.then(|| name.clone()));
            restored.expired_records.extend((imported.expiring > 0).then_some((name, imported.expiring)));
            restored.gaps.extend(imported.gaps);
        }

        node.run(Call::FinishRestore { backup: manifest.id.clone() }, &[]).await?;
        Ok(restored)
    }

    /// Imports the records and queues of several streams at once. Returns the results in the backup's order.
    /// `horizon_of` has the arrival before which records with a retention expire at once.
    async fn import_streams(
        &self,
        node: &dyn Node,
        manifest: &Manifest,
        state: &State,
        uids: &BTreeMap<StreamUid, StreamUid>,
        shared: &Imports<'_>,
        horizon_of: &dyn Fn(Duration) -> Timestamp,
    ) -> Result<Vec<ImportedStream>, BackupError> {
        let total: u64 = manifest.segments().map(|segment| segment.object.bytes).sum();
        let done = Cell::new(0);
        let progress = |bytes: u64| {
            done.set(done.get() + bytes);
            self.progress(|| format!("records: {} of {}", mebibytes(done.get()), mebibytes(total)));
        };

        let import = async |(source, image): (&StreamUid, &Vec<u8>)| {
            let records = manifest.streams.get(source).ok_or_else(|| unreadable("the manifest lacks a stream"))?;
            let stream = stream_of(*source, image)?;
            let uid = uids[source];
            let horizon = horizon_of(stream.stream.retention);

            let import = Import { job: self, node, stream: &stream, uid, records, horizon, shared };
            let imported = import.run(&progress).await?;
            crate::queues::import(node, &stream, uid, &state.queues).await?;
            // Sealing comes last, because only an open shard accepts imported records.
            node.run(Call::SealShards(uid), &[]).await?;

            let last = records.shards.values().map(|position| position.arrival).max();
            let has_expired = last.is_some_and(|last| last < horizon);
            let name = stream.stream.name.to_string();
            Ok::<_, BackupError>((*source, ImportedStream { name, imported, has_expired }))
        };
        let imports = futures::stream::iter(&state.streams).map(&import).buffer_unordered(STREAMS_AT_ONCE);
        Ok(imports.try_collect::<BTreeMap<_, _>>().await?.into_values().collect())
    }

    /// Creates the streams and their shards. Returns the uid in the cluster for each uid in the backup.
    async fn add_streams(
        &self,
        node: &dyn Node,
        state: &State,
        retention_min: Duration,
    ) -> Result<BTreeMap<StreamUid, StreamUid>, BackupError> {
        // A stream keeps its uid only if that is above all that the cluster has used: after stream 7, stream 5 would
        // become 8. So the uids are reserved one by one in ascending order, and the slow creation of the shards then
        // runs concurrently.
        for (nth, image) in state.streams.values().enumerate() {
            self.progress(|| format!("adding stream {} of {}", nth + 1, state.streams.len()));
            node.run(Call::ReserveStream { retention_min }, image).await?;
        }

        let added = state.streams.iter().enumerate().map(|(nth, (source, image))| async move {
            self.progress(|| format!("creating the shards of stream {} of {}", nth + 1, state.streams.len()));
            Ok((*source, node.query(Call::AdoptStream { retention_min }, image).await?.0))
        });
        futures::stream::iter(added).buffer_unordered(STREAMS_AT_ONCE).try_collect().await
    }

    async fn import_coordination(&self, node: &dyn Node, rows: &[(Vec<u8>, Vec<u8>)]) -> Result<(), BackupError> {
        let mut start = 0;
        let mut bytes = 0;
        for (place, (key, value)) in rows.iter().enumerate() {
            bytes += key.len() + value.len();
            if bytes >= ROWS_BYTES || place + 1 == rows.len() {
                self.progress(|| format!("tables and checkpoints: {start} of {} rows", rows.len()));
                node.run(Call::ImportCoordination, &encode(&&rows[start..=place])).await?;
                start = place + 1;
                bytes = 0;
            }
        }
        Ok(())
    }
}

/// `uids` has the uid in the cluster for each uid in the backup.
async fn pause_expiry(
    node: &dyn Node,
    manifest: &Manifest,
    state: &State,
    uids: &BTreeMap<StreamUid, StreamUid>,
) -> Result<(), BackupError> {
    let pauses = state.streams.iter().map(|(source, image)| async move {
        let records = manifest.streams.get(source).ok_or_else(|| unreadable("the manifest lacks a stream"))?;
        let aged_to = records.age_from(&stream_of(*source, image)?.stream, manifest.created);
        node.run(Call::PauseExpiry(uids[source], aged_to), &[]).await
    });
    futures::stream::iter(pauses).buffer_unordered(STREAMS_AT_ONCE).try_collect().await
}

/// Records the restore in the catalog. Returns its generation, which differs from `generation` if an identical command
/// has begun this restore first.
async fn begin(
    node: &dyn Node,
    manifest: &Manifest,
    state: &State,
    generation: u8,
    options: &RestoreOptions,
) -> Result<u8, BackupError> {
    let backup = manifest.id.clone();
    let names = options.names();
    if names.is_empty() {
        node.run(Call::BeginRestore { backup, generation }, &state.accounts).await?;
    } else {
        node.run(Call::BeginStreamRestore { backup, generation, names }, &[]).await?;
    }

    let begun = Target::of(node).await?.latest;
    let begun = begun.filter(|begun| begun.backup == manifest.id && begun.streams == options.names());
    Ok(begun.map_or(generation, |begun| begun.generation))
}
