//! Pulls one snapshot from the leader piece by piece and verifies every byte.

use super::config::Snapshots;
use super::incoming::PullError;
use super::manifest::{Manifest, ManifestFile, PIECE_BYTES};
use super::message::{Fetch, Offer, Part, decode_fetch_response, fetch};
use super::space::SpaceReservation;
use super::staging::Staging;
use crate::machine::pages::Pages;
use crate::message::{Envelope, MessageError};
use crate::metrics;
use crate::transport::{Peer, Transport, TransportError};
use anabranch_types::ReplicaId;
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Attempts per piece before the pull fails. The leader then offers the snapshot again.
const ATTEMPTS_MAX: u32 = 5;
/// The delay after the first failed attempt. It doubles each time.
const FIRST_WAIT: Duration = Duration::from_millis(50);

pub(crate) struct Puller {
    pub snapshots: Snapshots,
    pub transport: Arc<dyn Transport>,
    pub replica: ReplicaId,
    /// The leader.
    pub peer: Peer,
    pub offer: Offer,
    pub staging: Staging,
    /// Verified bytes on disk, across all files.
    pub bytes: Arc<AtomicU64>,
    /// Cancelled when the snapshot is no longer needed.
    pub cancel: CancellationToken,
    pub pages: Option<Arc<dyn Pages>>,
    /// How often the rate limit is doubled for this pull. Less than 64.
    pub rate_doublings: u32,
}

impl Puller {
    /// Returns the manifest and the reused bytes once all files are verified and durable. After a failure the data
    /// stays for the next pull, unless the node needs the space. No write is in progress when this returns.
    pub(crate) async fn run(&self) -> Result<(Manifest, u64), PullError> {
        let manifest = self.manifest().await?;
        let pulled = match &manifest.summary {
            Some(summary) => self.pull_pages(summary.clone()).await,
            None => self.files(&manifest).await,
        };
        if matches!(pulled, Err(PullError::DiskFull { .. })) {
            self.release_space().await?;
        }

        let reused_bytes = pulled?;
        let staging = self.staging.clone();
        blocking(move || staging.sync_names()).await?;
        Ok((manifest, reused_bytes))
    }

    /// Pulls all files, and returns the bytes that an earlier pull left.
    async fn files(&self, manifest: &Manifest) -> Result<u64, PullError> {
        // Reserve before verifying existing data, so that a pull that cannot fit uses no disk bandwidth and does not
        // appear to make progress.
        let mut space = self.space(manifest).await?;
        let good = self.good_pieces(manifest).await?;
        let present_bytes: u64 = manifest.files.iter().zip(&good).map(|(file, good)| good_bytes(file, *good)).sum();
        if present_bytes > 0 {
            tracing::info!(snapshot = %self.offer.id, from = %self.peer, bytes = present_bytes, "resuming an earlier snapshot pull");
        }
        self.bytes.store(present_bytes, Ordering::Relaxed);
        let mut logged_at = Instant::now();
        for (number, (file, good)) in (0..).zip(manifest.files.iter().zip(good)) {
            self.file(number, file, good, &mut space, &mut logged_at).await?;
        }
        Ok(present_bytes)
    }

    /// Removes the pulled files if the disk has less than the reserved space.
    async fn release_space(&self) -> Result<(), PullError> {
        let space = &self.snapshots.0.space;
        let _turn = space.releasing.lock().await;
        if space.has_reserved_space() {
            return Ok(());
        }
        let staging = self.staging.clone();
        blocking(move || staging.remove_files()).await
    }

    /// Returns the offered snapshot's manifest, fetching and storing it if necessary.
    async fn manifest(&self) -> Result<Manifest, PullError> {
        let staging = self.staging.clone();
        let id = self.offer.id;
        let found = blocking(move || Ok(staging.found())).await?;
        let has_pages = found.as_ref().is_some_and(|(staged, _)| staged.summary.is_some());
        if let Some((manifest, _)) = found.filter(|(_, found)| *found == id) {
            return Ok(manifest);
        }

        let bytes_max = u64::from(self.offer.manifest_bytes);
        let mut bytes = BytesMut::new();
        while (bytes.len() as u64) < bytes_max {
            let offset = bytes.len() as u64;
            bytes.extend_from_slice(
                &self.piece(Part::Manifest, offset, PIECE_BYTES.min(bytes_max - offset), None).await?,
            );
        }
        let bytes = bytes.freeze();

        let (manifest, found) = Manifest::decode(&bytes)?;
        if found != id || manifest.group != self.peer.group {
            return Err(PullError::WrongSnapshot);
        }

        // Pages are the same in every copy of the state, whichever replica created it. Files are not.
        let staging = self.staging.clone();
        let keeps_files = has_pages && manifest.summary.is_some();
        blocking(move || staging.begin(&bytes, keeps_files)).await?;
        Ok(manifest)
    }

    /// Reserves disk space for the missing data.
    async fn space(&self, manifest: &Manifest) -> Result<SpaceReservation, PullError> {
        let staging = self.staging.clone();
        let of = manifest.clone();
        let present_bytes = blocking(move || staging.bytes_on_disk(&of)).await?;
        let bytes = manifest.total_bytes() - present_bytes;
        self.snapshots.0.space.reserve(bytes).ok_or(PullError::DiskFull { bytes })
    }

    /// Counts, for each file, the valid pieces left by an earlier pull.
    async fn good_pieces(&self, manifest: &Manifest) -> Result<Vec<usize>, PullError> {
        let mut good = Vec::with_capacity(manifest.files.len());
        for file in &manifest.files {
            if self.cancel.is_cancelled() {
                return Err(PullError::NotWanted);
            }
            let staging = self.staging.clone();
            let file = file.clone();
            good.push(blocking(move || staging.good_pieces(&file)).await?);
        }
        Ok(good)
    }

    /// Pulls a file from piece `good` on.
    async fn file(
        &self,
        number: u32,
        file: &ManifestFile,
        good: usize,
        space: &mut SpaceReservation,
        logged_at: &mut Instant,
    ) -> Result<(), PullError> {
        let staging = self.staging.clone();
        let of = file.clone();
        let out = Arc::new(blocking(move || staging.open(&of, good)).await?);

        let pieces = (good..file.piece_crcs.len()).map(|piece| async move {
            let (offset, bytes) = file.piece(piece);
            let content = self.piece(Part::File(number), offset, bytes, Some(file.piece_crcs[piece])).await;
            content.map(|content| (offset, content))
        });
        let mut pieces = futures::stream::iter(pieces).buffered(self.snapshots.0.options.fetches_max.max(1));

        while let Some(piece) = pieces.next().await {
            let (offset, content) = piece?;
            // Other writers use the disk too.
            if !self.snapshots.0.space.has_reserved_space() {
                return Err(PullError::DiskFull { bytes: space.missing_bytes() });
            }

            let out = Arc::clone(&out);
            let bytes = content.len();
            // Not cancellable, so that no write is still running after the pull ends.
            blocking(move || out.write_all_at(&content, offset)).await?;
            space.fill(bytes as u64);
            metrics::snapshot_received_bytes().increment(bytes as u64);
            self.set_progress(self.bytes.load(Ordering::Relaxed) + bytes as u64, logged_at);
        }
        blocking(move || File::sync_all(&out)).await
    }

    /// Records that `bytes` of the snapshot are present, and logs that periodically.
    pub(super) fn set_progress(&self, bytes: u64, logged_at: &mut Instant) {
        self.bytes.store(bytes, Ordering::Relaxed);
        if logged_at.elapsed() >= self.snapshots.0.options.progress_every {
            *logged_at = Instant::now();
            let snapshot = self.offer.id;
            let of = self.offer.total_bytes;
            tracing::info!(%snapshot, from = %self.peer, bytes, of, "pulling a snapshot");
        }
    }

    /// Waits until the rate limit allows `bytes`.
    pub(super) async fn throttle(&self, bytes: u64) -> Result<(), PullError> {
        let wait = self.snapshots.0.rate_limit.take(bytes >> self.rate_doublings, Instant::now());
        self.unless_cancelled(self.snapshots.0.env.sleep(wait)).await
    }

    pub(super) fn envelope(&self) -> Envelope {
        Envelope { group: self.peer.group, from: self.replica, to: self.peer.replica }
    }

    /// Fetches `bytes` of `part` with retries, and verifies them against `crc` if given.
    async fn piece(&self, part: Part, offset: u64, bytes: u64, crc: Option<u32>) -> Result<Bytes, PullError> {
        self.throttle(bytes).await?;
        let wanted = u32::try_from(bytes).expect("a piece is at most 1 MiB");
        let request = fetch(self.envelope(), &Fetch { id: self.offer.id, part, offset, bytes: wanted });
        let verify = move |response: Bytes| -> Result<Option<Bytes>, MessageError> {
            let content = decode_fetch_response(response)?;
            let is_intact =
                content.len() as u64 == bytes && crc.is_none_or(|crc| crc == crc_fast::crc32_iscsi(&content));
            Ok(is_intact.then_some(content))
        };
        self.fetch_verified(request, verify).await
    }

    /// Sends `request` with retries. `verify` returns the content of a response, or `None` if it is corrupt.
    pub(super) async fn fetch_verified(
        &self,
        request: Bytes,
        verify: impl Fn(Bytes) -> Result<Option<Bytes>, MessageError> + Send,
    ) -> Result<Bytes, PullError> {
        let peer = self.peer;
        let within = self.snapshots.0.options.fetch_timeout;
        let mut attempts = 0;
        loop {
            attempts += 1;
            let fetching = self.transport.fetch(peer, request.clone(), within);
            let failure = match self.unless_cancelled(fetching).await? {
                Ok(response) => {
                    if let Some(content) = verify(response)? {
                        return Ok(content);
                    }
                    metrics::snapshot_pieces_rejected().increment(1);
                    tracing::warn!(snapshot = %self.offer.id, from = %peer, "a snapshot piece failed verification");
                    PullError::Corrupt
                }
                Err(rejected @ TransportError::Rejected { .. }) => return Err(PullError::Transport(rejected)),
                Err(transport_error) => PullError::Transport(transport_error),
            };

            if attempts == ATTEMPTS_MAX {
                return Err(failure);
            }
            self.unless_cancelled(self.snapshots.0.env.sleep(FIRST_WAIT * 2_u32.pow(attempts - 1))).await?;
        }
    }

    async fn unless_cancelled<T>(&self, future: impl Future<Output = T>) -> Result<T, PullError> {
        tokio::select! {
            done = future => Ok(done),
            () = self.cancel.cancelled() => Err(PullError::NotWanted),
        }
    }
}

/// Bytes of the first `good` pieces.
fn good_bytes(file: &ManifestFile, good: usize) -> u64 {
    file.bytes.min(good as u64 * PIECE_BYTES)
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, PullError> {
    let done = anabranch_runtime::blocking(work).await.map_err(io::Error::other)?;
    Ok(done?)
}
