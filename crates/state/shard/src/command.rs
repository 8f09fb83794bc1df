//! The commands of a replication group's log.
//!
//! Every command begins with its kind and its version, one byte each. A node that does not know them stops with an
//! error. It never skips an entry (D15).

pub(crate) mod bundle;
pub(crate) mod create_shards;
pub(crate) mod drop_stream;
pub(crate) mod enable_extents;
pub(crate) mod forget_shards;
pub(crate) mod import;
pub(crate) mod index_bucket;
pub(crate) mod init;
pub(crate) mod outcome;
pub(crate) mod pause_expiry;
pub(crate) mod put;
pub(crate) mod put_builder;
pub(crate) mod put_chunks;
pub(crate) mod put_outcome;
pub(crate) mod running_tick;
pub(crate) mod seal;
pub(crate) mod set_retention;
pub(crate) mod split;
pub(crate) mod tick;
pub(crate) mod tier;
pub(crate) mod trim;

use self::create_shards::CreateShards;
use self::drop_stream::DropStream;
use self::enable_extents::EnableExtents;
use self::forget_shards::ForgetShards;
use self::import::{ImportChunks, PrepareImport};
use self::index_bucket::IndexBucket;
use self::init::Init;
use self::pause_expiry::{PauseExpiry, ResumeExpiry};
use self::put::Put;
use self::running_tick::RunningTick;
use self::seal::Seal;
use self::set_retention::SetRetention;
use self::split::Split;
use self::tick::Tick;
use self::tier::Tier;
use self::trim::Trim;
use crate::codec::{Malformed, Reader};
use bytes::{BufMut, Bytes};

pub(crate) const INIT: u8 = 1;
pub(crate) const CREATE_SHARDS: u8 = 2;
pub(crate) const DROP_STREAM: u8 = 3;
pub(crate) const SEAL: u8 = 4;
pub(crate) const TICK: u8 = 5;
pub(crate) const SET_RETENTION: u8 = 6;
pub(crate) const PUT: u8 = 7;
pub(crate) const ENABLE_EXTENTS: u8 = 8;
pub(crate) const INDEX_BUCKET: u8 = 9;
pub(crate) const PREPARE_IMPORT: u8 = 10;
pub(crate) const IMPORT_CHUNKS: u8 = 11;
pub(crate) const SPLIT: u8 = 12;
pub(crate) const TRIM: u8 = 13;
pub(crate) const TIER: u8 = 14;
pub(crate) const FORGET_SHARDS: u8 = 15;
pub(crate) const PAUSE_EXPIRY: u8 = 16;
pub(crate) const RESUME_EXPIRY: u8 = 17;
const KIND_MAX: u8 = RESUME_EXPIRY;

/// The base version of every command.
pub(crate) const VERSION: u8 = 1;

/// The version of commands that carry a retention change number.
const CHANGE_VERSION: u8 = 2;

/// The version of a Put whose records can have identities.
pub(crate) const IDS_VERSION: u8 = 2;

/// The version of a Put that is deduplicated at the request floor if that is later than its arrival.
pub(crate) const FUTURE_FLOOR_VERSION: u8 = 3;

/// The version of a Put that has bundles.
pub(crate) const BUNDLES_VERSION: u8 = 4;

/// The version of a Tick in which no extent waits for a record with a future date.
pub(crate) const FUTURE_RECORDS_VERSION: u8 = 2;

/// The version of a Tick that counts running time.
pub(crate) const RUNNING_TIME_VERSION: u8 = 3;

/// The newest version of a command that this node reads.
const fn newest_version(kind: u8) -> u8 {
    match kind {
        CREATE_SHARDS | SET_RETENTION => CHANGE_VERSION,
        PUT => BUNDLES_VERSION,
        TICK => RUNNING_TIME_VERSION,
        _ => VERSION,
    }
}

/// The lowest version that can encode `change`.
pub(crate) const fn version_for(change: u64) -> u8 {
    if change == 0 { VERSION } else { CHANGE_VERSION }
}

/// Appends `change` if [`version_for`] requires it.
pub(crate) fn write_change(out: &mut Vec<u8>, change: u64) {
    if version_for(change) == CHANGE_VERSION {
        out.put_u64(change);
    }
}

pub(crate) fn read_change(reader: &mut Reader<'_>, version: u8) -> Result<u64, Malformed> {
    if version < CHANGE_VERSION {
        return Ok(0);
    }
    let invalid = reader.malformed("retention change (must not be 0)");
    let change = reader.u64("retention change")?;
    if change == 0 { Err(invalid) } else { Ok(change) }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Sets the policy and the generation, once.
    Init(Init),
    CreateShards(CreateShards),
    /// Removes a stream with all its shards.
    DropStream(DropStream),
    /// Closes a shard permanently.
    Seal(Seal),
    /// Moves the trim clock.
    Tick(Tick),
    /// See [`Tick::encode_despite_future`].
    TickDespiteFuture(Tick),
    RunningTick(RunningTick),
    /// Changes how long a stream keeps records.
    SetRetention(SetRetention),
    Put(Put),
    /// Switches to extents and retention classes.
    EnableExtents(EnableExtents),
    /// Adds the extents of an older bucket.
    IndexBucket(IndexBucket),
    /// Raises the recovery generation for a restore.
    PrepareImport(PrepareImport),
    /// Appends chunks of a backup.
    ImportChunks(ImportChunks),
    /// Moves shards to a new group.
    Split(Split),
    /// Hides the oldest records of some shards.
    Trim(Trim),
    /// Moves records to object storage, or removes them from there.
    Tier(Tier),
    /// Removes shards that have left the catalog.
    ForgetShards(ForgetShards),
    /// Keeps the records of a stream from ageing until its restore ends.
    PauseExpiry(PauseExpiry),
    ResumeExpiry(ResumeExpiry),
}

/// The entry cannot be applied, so the node must stop. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// A newer version wrote it.
    #[error(
        "log entry {log_index} holds command {kind} version {version}, \
         this node knows commands {INIT} to {KIND_MAX}, this one up to version {}",
        newest_version(*.kind)
    )]
    UnknownCommand { log_index: u64, kind: u8, version: u8 },
    /// Its bytes do not match the layout, because of corruption or a bug in the leader.
    #[error("log entry {log_index} is corrupt: {malformed}")]
    Malformed {
        log_index: u64,
        /// The field and its offset.
        malformed: Malformed,
    },
}

impl Command {
    /// Whether `bytes` begin like a Put.
    pub fn is_put(bytes: &[u8]) -> bool {
        matches!(bytes, [PUT, version, ..] if (VERSION..=newest_version(PUT)).contains(version))
    }

    /// If `bytes` are a Put with bundles, the size of the buffer that its decoded chunks share.
    pub fn expanded_bytes(bytes: &[u8]) -> Option<usize> {
        bundle::expanded_bytes(bytes)
    }

    /// Decodes a command. `log_index` is only used in errors.
    ///
    /// # Errors
    /// [`ApplyError`] when its kind or version is unknown, or it does not follow its layout.
    pub fn decode(log_index: u64, command: &Bytes) -> Result<Self, ApplyError> {
        let corrupt = |malformed| ApplyError::Malformed { log_index, malformed };
        let mut reader = Reader::new(command);
        let kind = reader.u8("command kind").map_err(corrupt)?;
        let version = reader.u8("command version").map_err(corrupt)?;
        if !(INIT..=KIND_MAX).contains(&kind) || !(VERSION..=newest_version(kind)).contains(&version) {
            return Err(ApplyError::UnknownCommand { log_index, kind, version });
        }
        let decoded = Command::read(kind, version, &mut reader).map_err(corrupt)?;
        reader.end("end of command").map_err(corrupt)?;
        Ok(decoded)
    }

    fn read(kind: u8, version: u8, reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        match kind {
            INIT => Init::read(reader).map(Command::Init),
            CREATE_SHARDS => CreateShards::read(reader, version).map(Command::CreateShards),
            DROP_STREAM => DropStream::read(reader).map(Command::DropStream),
            SEAL => Seal::read(reader).map(Command::Seal),
            TICK if version == FUTURE_RECORDS_VERSION => Tick::read(reader).map(Command::TickDespiteFuture),
            TICK if version == RUNNING_TIME_VERSION => RunningTick::read(reader).map(Command::RunningTick),
            TICK => Tick::read(reader).map(Command::Tick),
            SET_RETENTION => SetRetention::read(reader, version).map(Command::SetRetention),
            PUT if version == BUNDLES_VERSION => bundle::read(reader).map(Command::Put),
            PUT => Put::read(reader, version, Reader::of_slice(&[])).map(Command::Put),
            ENABLE_EXTENTS => Ok(Command::EnableExtents(EnableExtents)),
            INDEX_BUCKET => IndexBucket::read(reader).map(Command::IndexBucket),
            PREPARE_IMPORT => PrepareImport::read(reader).map(Command::PrepareImport),
            IMPORT_CHUNKS => ImportChunks::read(reader).map(Command::ImportChunks),
            SPLIT => Split::read(reader).map(Command::Split),
            TRIM => Trim::read(reader).map(Command::Trim),
            TIER => Tier::read(reader).map(Command::Tier),
            FORGET_SHARDS => ForgetShards::read(reader).map(Command::ForgetShards),
            PAUSE_EXPIRY => PauseExpiry::read(reader).map(Command::PauseExpiry),
            RESUME_EXPIRY => ResumeExpiry::read(reader).map(Command::ResumeExpiry),
            _ => Err(reader.malformed("command kind")),
        }
    }
}
