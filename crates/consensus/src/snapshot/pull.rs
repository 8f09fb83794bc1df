//! Pulls one snapshot from the leader piece by piece and verifies every byte.

use super::config::Snapshots;
use super::incoming::PullError;
use super::manifest::{Manifest, ManifestFile, PIECE_BYTES};
use super::message::{Fetch, Offer, Part, decode_fetch_response, fetch};
use super::space::SpaceReservation;
use super::staging::Staging;
use crate::message::Envelope;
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

/// One running pull.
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
}

impl Puller {
    /// Returns once all files are verified and durable. After a failure the data stays for the next pull of this
    /// snapshot, unless the node needs the space. No write is in progress when this returns.
    pub(crate) async fn run(&self) -> Result<Manifest, PullError> {
        let manifest = self.manifest().await?;
        let pulled = self.files(&manifest).await;
        if matches!(pulled, Err(PullError::DiskFull { .. })) {
            self.release_space().await?;
        }
        pulled.map(|()| manifest)
    }

    async fn files(&self, manifest: &Manifest) -> Result<(), PullError> {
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
        let staging = self.staging.clone();
        blocking(move || staging.sync_names()).await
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
        let (staging, id) = (self.staging.clone(), self.offer.id);
        let found = blocking(move || Ok(staging.found())).await?;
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
        let staging = self.staging.clone();
        blocking(move || staging.begin(&bytes)).await?;
        Ok(manifest)
    }

    /// Reserves disk space for the missing data.
    async fn space(&self, manifest: &Manifest) -> Result<SpaceReservation, PullError> {
        let (staging, of) = (self.staging.clone(), manifest.clone());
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
            let (staging, file) = (self.staging.clone(), file.clone());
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
        let (staging, of) = (self.staging.clone(), file.clone());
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
            let (out, bytes) = (Arc::clone(&out), content.len());
            // Not cancellable, so that no write is still running after the pull ends.
            blocking(move || out.write_all_at(&content, offset)).await?;
            space.fill(bytes as u64);
            metrics::snapshot_received(bytes);
            let so_far = self.bytes.fetch_add(bytes as u64, Ordering::Relaxed) + bytes as u64;
            if logged_at.elapsed() >= self.snapshots.0.options.progress_every {
                *logged_at = Instant::now();
                let (snapshot, of) = (self.offer.id, self.offer.total_bytes);
                tracing::info!(%snapshot, from = %self.peer, bytes = so_far, of, "pulling a snapshot");
            }
        }
        blocking(move || File::sync_all(&out)).await
    }

    /// Fetches `bytes` of `part` with retries, and verifies them against `crc` if given.
    async fn piece(&self, part: Part, offset: u64, bytes: u64, crc: Option<u32>) -> Result<Bytes, PullError> {
        let wait = self.snapshots.0.rate_limit.take(bytes, Instant::now());
        self.unless_cancelled(self.snapshots.0.env.sleep(wait)).await?;
        let wanted = u32::try_from(bytes).expect("a piece is at most 1 MiB");
        let wanted = Fetch { id: self.offer.id, part, offset, bytes: wanted };
        let mut attempts = 0;
        loop {
            attempts += 1;
            let failure = match self.fetch(&wanted).await? {
                Ok(content)
                    if content.len() as u64 == bytes && crc.is_none_or(|crc| crc == crc32c::crc32c(&content)) =>
                {
                    return Ok(content);
                }
                Ok(_) => {
                    metrics::snapshot_piece_rejected();
                    tracing::warn!(snapshot = %self.offer.id, from = %self.peer, ?part, offset, "a snapshot piece failed verification");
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

    async fn fetch(&self, wanted: &Fetch) -> Result<Result<Bytes, TransportError>, PullError> {
        let (peer, within) = (self.peer, self.snapshots.0.options.fetch_timeout);
        let envelope = Envelope { group: peer.group, from: self.replica, to: peer.replica };
        let fetching = self.transport.fetch(peer, fetch(envelope, wanted), within);
        let fetched = self.unless_cancelled(tokio::time::timeout(within, fetching)).await?;
        match fetched.unwrap_or(Err(TransportError::Timeout { peer, within })) {
            Ok(response) => Ok(Ok(decode_fetch_response(response)?)),
            Err(transport_error) => Ok(Err(transport_error)),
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

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T, PullError> {
    let done = anabranch_runtime::blocking(work).await.map_err(io::Error::other)?;
    Ok(done?)
}
