//! Uploads a stream again if it does not continue the records that the location has.

use crate::create::Start;
use crate::error::{BackupError, survivable};
use crate::history::History;
use crate::job::Job;
use crate::manifest::{Manifest, Records, Streams, stream_of};
use crate::prune::pin_name;
use crate::upload::Upload;
use anabranch_catalog::StreamMap;
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};

pub(crate) const DIFFERS: &str = "differs from the last backup";
const UNPROVEN: &str = "may differ from the last backup, which a salvage or a version before 0.5.0 wrote";

impl Job<'_> {
    /// Derives the histories that `streams` lack from the images of the backup `newest`.
    ///
    /// Versions before 0.5.0 store none, and may have continued a lost history after a recovery. The images cannot show
    /// that, so they count only while the cluster has never raised its generation.
    pub(crate) async fn add_histories(
        &self,
        start: &Start,
        newest: &Manifest,
        streams: &mut Streams,
    ) -> Result<(), BackupError> {
        let has_all = streams.values().all(|records| records.history.is_some());
        if has_all || start.cluster.generation > 0 || newest.generation > 0 {
            return Ok(());
        }
        let Ok(state) = survivable(self.repository.state(newest).await)? else { return Ok(()) };
        for (uid, records) in streams.iter_mut().filter(|(_, records)| records.history.is_none()) {
            let Some(image) = state.streams.get(uid) else { continue };
            let mut history = History::of(&*stream_of(*uid, image)?);
            for (shard, position) in &records.shards {
                history.raise_horizon(*shard, position.visible_from);
            }
            records.history = Some(history);
        }
        Ok(())
    }

    /// Keeps the cluster's previous backup, which may have the only copy of records that the cluster has lost.
    async fn pin_lost_records(&self, start: &Start) -> Result<(), BackupError> {
        let Some(Manifest { id, cluster, .. }) = self.newest(start.cluster.id, &start.ids).await?.own else {
            return Ok(());
        };
        self.warn(format!("backup {id} may have records that the cluster has lost, and is kept for seven days"));
        self.repository.touch(&pin_name(&id, cluster)).await
    }
}

impl Upload<'_> {
    /// Returns whether the stream's known records stay.
    pub async fn continue_or_start_over(&mut self, stream: &StreamMap, label: &str) -> Result<bool, BackupError> {
        let records = self.streams.entry(stream.stream.uid).or_insert_with(|| Records::none_of(stream));
        let mut history = History::of(stream);
        let reason = match &mut records.history {
            Some(earlier) if history.descends_from(earlier) => {
                history.keep_horizons_of(earlier);
                *earlier = history;
                return Ok(true);
            }
            Some(_) => DIFFERS,
            None => UNPROVEN,
        };
        self.start_over(stream, label, reason).await.map(|()| false)
    }

    pub async fn start_over(&mut self, stream: &StreamMap, label: &str, reason: &str) -> Result<(), BackupError> {
        self.job.warn(format!("{label} {reason}; uploading it again"));
        // A run that continues an interrupted one finds no difference, so the pin cannot wait for the commit.
        if !self.shared.has_diverged.replace(true) {
            self.job.pin_lost_records(self.start).await?;
        }
        self.streams.insert(stream.stream.uid, Records::none_of(stream));
        Ok(())
    }

    /// Notes the horizon of a page. Returns false if records that had expired at an earlier page can be visible again.
    pub async fn follow_horizon(
        &mut self,
        uid: StreamUid,
        shard: ShardId,
        horizon: Timestamp,
    ) -> Result<bool, BackupError> {
        let Some(history) = self.streams.get_mut(&uid).and_then(|records| records.history.as_mut()) else {
            return Ok(true);
        };
        history.raise_horizon(shard, horizon);
        let known = history.horizon(shard);
        if horizon == known {
            return Ok(true);
        }
        // A page that the leader cannot read comes from a replica that may lag. The leader can always read this one.
        let (end, _) = self.export(uid, shard, Counter::END).await?;
        Ok(end.is_gap || end.page.visible_from >= known)
    }
}
