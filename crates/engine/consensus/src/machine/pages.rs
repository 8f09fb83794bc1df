//! The interface of a machine whose snapshots transfer only what the receiver lacks.
//!
//! The receiver's [`Import`] creates requests, and the sender's [`Export`] responds to each with a page. Both are opaque
//! to this crate, which carries them and is responsible for checksums, retries, the rate limit and disk space.

use crate::error::MachineError;
use crate::machine::AppliedState;
use bytes::Bytes;
use std::path::Path;

/// Copies a machine's state page by page. All methods block, and run concurrently with applies.
pub trait Pages: Send + Sync + 'static {
    /// Flushes the state and creates a copy in `dir` for other replicas to read. `dir` does not exist yet, but its
    /// parent does.
    ///
    /// # Errors
    /// [`MachineError`]. The caller removes `dir`.
    fn export(&self, dir: &Path) -> Result<Export, MachineError>;

    /// Begins to assemble the copy that `summary` describes in `dir`. That directory is empty, or holds what an earlier
    /// import of any copy of this group left.
    ///
    /// # Errors
    /// [`MachineError`]. The caller empties `dir`.
    fn import(&self, dir: &Path, summary: Bytes) -> Result<Box<dyn Import>, MachineError>;
}

/// Returns the page for a request of an [`Import`]. It fails if the data is corrupt. Blocks.
pub type ReadPage = Box<dyn Fn(Bytes) -> Result<Bytes, MachineError> + Send + Sync>;

/// A copy of the state that other replicas read.
pub struct Export {
    /// Exactly what the copy covers.
    pub applied: AppliedState,
    /// Describes the copy to [`Pages::import`].
    pub summary: Bytes,
    /// Its size, for progress reports.
    pub total_bytes: u64,
    /// Reads it. A page must be smaller than [`crate::FETCH_RESPONSE_BYTES_MAX`].
    pub read_page: ReadPage,
}

/// A copy that is being assembled. Its methods block, and so does dropping it.
pub trait Import: Send {
    /// Does a bounded amount of work. `page` is the response to the request of the previous step, if it had one.
    ///
    /// # Errors
    /// [`MachineError`] if the page is invalid or the disk fails. A later import resumes.
    fn step(&mut self, page: Option<Bytes>) -> Result<ImportStep, MachineError>;

    /// Makes the progress durable, before the import is dropped unfinished.
    ///
    /// # Errors
    /// [`MachineError`]. A later import resumes from an earlier point.
    fn flush(&mut self) -> Result<(), MachineError>;

    /// How far it is. Does not block.
    fn progress(&self) -> ImportProgress;
}

/// What an [`Import`] needs next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ImportStep {
    /// The page for this request.
    Fetch(Bytes),
    Continue,
    /// Nothing. Once the import is dropped, its directory is ready for [`crate::Machine::install`].
    Done,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ImportProgress {
    /// The part of [`Export::total_bytes`] that is verified or pulled.
    pub done_bytes: u64,
    /// The part that the receiver had before this import.
    pub reused_bytes: u64,
    /// An estimate of the disk space that the rest needs.
    pub space_bytes: u64,
}
