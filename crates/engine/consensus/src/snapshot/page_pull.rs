//! Pulls the pages that a machine's [`Import`] requests, one at a time.

use super::incoming::PullError;
use super::page_message::{PageFetch, decode_page_response, page_fetch};
use super::pull::{Puller, blocking};
use crate::error::MachineError;
use crate::machine::pages::{Import, ImportProgress, ImportStep};
use crate::metrics;
use bytes::Bytes;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use tokio::time::Instant;

/// An import that moves to the blocking pool for each step.
type SharedImport = Arc<Mutex<Box<dyn Import>>>;

impl Puller {
    /// Assembles the copy that `summary` describes, and returns the bytes that did not have to be pulled.
    pub(super) async fn pull_pages(&self, summary: Bytes) -> Result<u64, PullError> {
        let pages = self.pages.clone().ok_or(PullError::WrongSnapshot)?;
        if !self.snapshots.0.space.has_reserved_space() {
            return Err(PullError::DiskFull { bytes: self.offer.total_bytes });
        }

        let staging = self.staging.clone();
        let import = blocking(move || match pages.import(&staging.files(), summary) {
            Ok(import) => Ok(import),
            Err(error) => staging.remove_files().and(Err(to_io(error))),
        });
        let import = import.await?;

        let progress = import.progress();
        let import = Arc::new(Mutex::new(import));
        let pulled = self.run_import(&import, progress).await;

        let is_unfinished = pulled.is_err();
        // The import is dropped there too, because that closes its files.
        let closed = blocking(move || if is_unfinished { import.lock().flush().map_err(to_io) } else { Ok(()) });
        if let Err(error) = closed.await {
            tracing::warn!(snapshot = %self.offer.id, %error, "cannot save the progress of a snapshot pull");
        }
        pulled
    }

    async fn run_import(&self, import: &SharedImport, begun: ImportProgress) -> Result<u64, PullError> {
        let ImportProgress { reused_bytes, space_bytes, .. } = begun;
        let disk = &self.snapshots.0.space;
        let mut space = disk.reserve(space_bytes).ok_or(PullError::DiskFull { bytes: space_bytes })?;
        if reused_bytes > 0 {
            let snapshot = self.offer.id;
            let of = self.offer.total_bytes;
            tracing::info!(%snapshot, from = %self.peer, bytes = reused_bytes, of, "reusing data that this replica has");
        }

        let mut page = None;
        let mut logged_at = Instant::now();
        loop {
            if self.cancel.is_cancelled() {
                return Err(PullError::NotWanted);
            }
            // Other writers use the disk too.
            if !disk.has_reserved_space() {
                return Err(PullError::DiskFull { bytes: space.missing_bytes() });
            }

            let import = Arc::clone(import);
            let fetched = page.take();
            // Not cancellable, so that no write is still running after the pull ends.
            let stepped = blocking(move || {
                let mut import = import.lock();
                let step = import.step(fetched).map_err(to_io)?;
                Ok((step, import.progress()))
            });
            let (step, progress) = stepped.await?;

            space.fill(space.missing_bytes().saturating_sub(progress.space_bytes));
            self.set_progress(progress.done_bytes, &mut logged_at);
            match step {
                ImportStep::Fetch(request) => page = Some(self.page(request).await?),
                ImportStep::Continue => {}
                ImportStep::Done => return Ok(progress.reused_bytes),
            }
        }
    }

    /// Fetches a page. Its size is not known in advance, so the rate limit applies afterwards.
    async fn page(&self, request: Bytes) -> Result<Bytes, PullError> {
        let request = page_fetch(self.envelope(), &PageFetch { id: self.offer.id, request });
        let page = self.fetch_verified(request, decode_page_response).await?;
        metrics::snapshot_received_bytes().increment(page.len() as u64);
        self.throttle(page.len() as u64).await?;
        Ok(page)
    }
}

fn to_io(error: MachineError) -> io::Error {
    io::Error::other(error.0)
}
