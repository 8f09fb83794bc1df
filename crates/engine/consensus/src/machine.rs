//! The state machine to which a group applies its entries.

pub(crate) mod adapter;
pub(crate) mod applied_row;
pub(crate) mod pages;
pub(crate) mod replay;

use crate::error::MachineError;
use crate::machine::pages::Pages;
use anabranch_walog::LogId;
use bytes::Bytes;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Debug, Clone)]
pub struct Committed {
    /// Its log id. Indexes have no gaps.
    pub id: LogId,
    pub payload: Payload,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Payload {
    /// A new leader's first entry, which is empty.
    Blank,
    /// A command of the machine, as it was proposed.
    Command(Bytes),
    /// The group's encoded membership. The machine must store the newest one with its state.
    Membership(Bytes),
}

/// How much of the log a state covers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AppliedState {
    pub last: Option<LogId>,
    /// The last applied membership and its log id.
    pub membership: Option<(LogId, Bytes)>,
}

/// Makes the state durable. Returned by [`Machine::begin_flush`] and run concurrently with later applies.
pub type FlushJob = Box<dyn FnOnce() -> Result<AppliedState, MachineError> + Send>;

/// Copies the state. Returned by [`Machine::begin_checkpoint`] and run concurrently with later applies. It polls its
/// argument and fails as soon as that returns false.
pub type CheckpointJob = Box<dyn FnOnce(&dyn Fn() -> bool) -> Result<AppliedState, MachineError> + Send>;

/// A replicated state machine. Its state is a pure function of the log (D5). A crash may lose what was applied after
/// the last flush, and nothing else (D4).
///
/// All methods may block. The group calls them one at a time.
pub trait Machine: Send + 'static {
    /// What the current state covers. After opening, that is the last flush.
    fn applied(&self) -> AppliedState;

    /// Applies `entries` in order, each atomically for readers. Returns one outcome per entry, which is empty for blank
    /// and membership entries.
    ///
    /// # Errors
    /// A [`MachineError`] stops the group. No later entries are applied.
    fn apply(&mut self, entries: Vec<Committed>) -> Result<Vec<Bytes>, MachineError>;

    /// Whether applying `command` can take long although it is small. It is then applied on the blocking pool.
    fn may_be_slow(&self, _command: &[u8]) -> bool {
        false
    }

    /// The size of `command` once it is expanded. It must not take long.
    fn plain_bytes(&self, command: &[u8]) -> usize {
        command.len()
    }

    /// The cost of applying `command`, as the bytes of small rows that take equally long. A machine that does not copy
    /// large values returns less than the command's length, so that it can be applied without the blocking pool.
    fn weight_bytes(&self, command: &Bytes) -> usize {
        command.len()
    }

    /// Whether the next apply may wait for the disk, whatever its entries. It then runs on the blocking pool.
    fn may_stall(&self) -> bool {
        false
    }

    /// Returns a job that makes everything applied so far durable. The job returns what is durable, which may include
    /// later entries. The log may be purged up to that point.
    fn begin_flush(&mut self) -> FlushJob;

    /// The bytes that a flush would write now.
    fn unflushed_bytes(&self) -> u64;

    /// Returns a job that copies the state into `dir` for other replicas. `dir` does not exist yet, but its parent
    /// does. The copy must be durable and contain no subdirectories.
    ///
    /// The job returns exactly what the copy covers: everything applied so far, and possibly later entries. It must
    /// fail if any flushed data is corrupt, because receivers discard their own state for the copy. That check may be
    /// slow and runs before the copy is taken. After a failure, the caller removes `dir`.
    fn begin_checkpoint(&mut self, dir: PathBuf) -> CheckpointJob;

    /// Returns the means to transfer only what a receiver lacks. Without them, and to a receiver of an older build,
    /// every snapshot is a whole checkpoint.
    fn pages(&self) -> Option<Arc<dyn Pages>> {
        None
    }

    /// Replaces the state with the copy in `dir`, which another replica's [`Machine::begin_checkpoint`] or this one's
    /// [`Pages::import`] created. The files are durable, but the directory entry of `dir` may not be. The machine may
    /// move `dir`.
    ///
    /// Afterwards [`Machine::applied`] returns what the copy covers, and both readers and a restart see only the new
    /// state. A crash at any point leaves either the old or the new state intact.
    ///
    /// # Errors
    /// A [`MachineError`] stops the group. A restart finds the old state unless the copy was already committed.
    fn install(&mut self, dir: &Path) -> Result<(), MachineError>;
}
