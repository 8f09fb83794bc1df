//! Adds the survivors' records to those of the newest backup.

use super::ranking::{self, ShardCopy};
use super::report::{ShardEnd, Source};
use super::streams::StreamMaps;
use super::survivors::{Replica, blocking};
use super::{Origin, Survivors};
use crate::call::{Call, best_page};
use crate::error::{BackupError, failed, unreadable};
use crate::manifest::Position;
use crate::node::{Node, STREAMS_AT_ONCE};
use crate::references::exported_row;
use crate::refill::split;
use crate::upload::Upload;
use anabranch_catalog::{Shard, StreamMap};
use anabranch_cluster::{ChunkPage, ReadablePage, ShardKey, pack, unpack};
use anabranch_gateway::data_key_of;
use anabranch_queue::QueueKey;
use anabranch_shard::{ShardState, StoredChunk};
use anabranch_types::{Counter, SequenceNumber, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use futures::{StreamExt, TryStreamExt};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Serves the exports of an [`Upload`] from the survivors.
pub(super) struct Reader<'a> {
    pub survivors: &'a Survivors,
    pub streams: StreamMaps,
    /// The shards whose export has ended at a record with an unknown data key.
    undecryptable: RefCell<BTreeSet<(StreamUid, ShardId)>>,
}

impl<'a> Reader<'a> {
    pub fn new(survivors: &'a Survivors, mut streams: StreamMaps) -> Self {
        super::streams::add_cuts(survivors, &mut streams);
        Reader { survivors, streams, undecryptable: RefCell::default() }
    }

    /// The replicas that have the shard, newest first, each with its row.
    pub fn replicas(&self, uid: StreamUid, id: ShardId) -> impl Iterator<Item = (&'a Replica, anabranch_shard::Shard)> {
        let epoch = self.streams.get(&uid).and_then(|stream| stream.shard(id)).map(Shard::epoch);
        let copies = self.survivors.replicas.iter().filter_map(move |replica| {
            let row = replica.contents.state(|state| state.shard(uid, id).cloned());
            Some((replica, row.filter(|row| Some(row.epoch) == epoch)?))
        });
        let mut copies: Vec<_> = copies.collect();
        ranking::sort(&mut copies, |(replica, row)| ShardCopy {
            group: replica.group,
            end: replica.end,
            newest: row.newest.map(|newest| newest.last),
            has_holes: replica.losses.has_holes(),
        });
        copies.into_iter()
    }

    /// Reads from the newest replica. The others only fill its gaps, because their last entries may be outdated.
    async fn page(&self, uid: StreamUid, shard: ShardId, from: Counter) -> Result<(ReadablePage, Bytes), BackupError> {
        let mut pages: Vec<(ReadablePage, Bytes)> = Vec::new();
        for (replica, _) in self.replicas(uid, shard) {
            let contents = replica.contents.clone();
            let mut page = None;
            if let Some(tier) = &self.survivors.tier {
                let released = contents.export_released(tier, ShardKey { stream: uid, shard }, from).await;
                page = released.or_else(|error| failed(error.to_string()))?;
            }
            if page.is_none() {
                page = blocking(move || contents.export(uid, shard, from)).await?;
            }
            if let Some(page) = page {
                pages.push(replica.losses.mark_gap((uid, shard), from, page).map_err(unreadable)?);
            }
            if pages.len() == 1 && !pages[0].0.is_gap {
                return Ok(pages.remove(0));
            }
        }

        let nothing = ChunkPage { next: from, tip: Counter::ZERO, visible_from: Timestamp::EPOCH };
        let tip = pages.first().map_or(Counter::ZERO, |(newest, _)| newest.page.tip);
        let (mut best, chunks) = best_page(from, pages).unwrap_or((ReadablePage::from(nothing), Bytes::new()));
        best.page.tip = tip;
        Ok((best, chunks))
    }

    /// Ends the shard before a record whose data key the catalog lacks. No cluster could ever decrypt it.
    async fn export(&self, uid: StreamUid, shard: ShardId, from: Counter) -> Result<Bytes, BackupError> {
        let (mut read, list) = self.page(uid, shard, from).await?;
        let list = StoredChunk::expand_list(list).map_err(unreadable)?;
        let chunks = StoredChunk::read_list(&list).map_err(unreadable)?;
        let lacks_key = |chunk: &StoredChunk| {
            let records = chunk.records().into_iter().flatten().flatten();
            let mut keys =
                records.filter(|record| record.partition_key.is_none()).filter_map(|of| data_key_of(&of.data));
            keys.any(|key| self.streams[&uid].data_key(key).is_none())
        };
        let Some(end) = chunks.iter().position(|chunk| chunk.last() > from && lacks_key(chunk)) else {
            return Ok(pack(&read, &list));
        };
        self.undecryptable.borrow_mut().insert((uid, shard));
        let mut list = Vec::new();
        chunks[..end].iter().for_each(|chunk| chunk.write(&mut list));
        read.page.next = read.page.tip;
        Ok(pack(&read, &list))
    }

    /// Whether the shard's newest replica has, or has had, the chunk that ends at `last`.
    pub async fn has(
        &self,
        uid: StreamUid,
        shard: ShardId,
        last: Counter,
        arrival: Timestamp,
    ) -> Result<bool, BackupError> {
        let (read, list) = self.page(uid, shard, last).await?;
        let chunks = StoredChunk::read_list(&list).map_err(unreadable)?;
        let is_first = chunks.first().is_some_and(|first| (first.last(), first.arrival()) == (last, arrival));
        let is_trimmed = last < self.streams[&uid].stream.kept_from(shard);
        Ok(last < read.page.tip && (is_first || is_trimmed || read.is_gap || arrival < read.page.visible_from))
    }
}

impl Node for Reader<'_> {
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>> {
        Box::pin(async move {
            match unpack(&message).map_err(unreadable)? {
                (Call::ExportReadable(uid, shard, from), _) => self.export(uid, shard, from).await,
                (Call::ExportTier(uid, shard), _) => {
                    let newest = self.replicas(uid, shard).next();
                    let reply =
                        newest.and_then(|(replica, _)| replica.contents.export_tier(ShardKey { stream: uid, shard }));
                    exported_row(reply, &self.survivors.catalog, None).map_err(unreadable)
                }
                (call, _) => unreachable!("an upload of records does not call {call:?}"),
            }
        })
    }
}

impl Upload<'_> {
    /// Salvages the streams concurrently, because a planned switch waits for it.
    pub(super) async fn salvage_streams(
        &mut self,
        reader: &Reader<'_>,
        origin: &mut Origin,
    ) -> Result<Vec<ShardEnd>, BackupError> {
        let mut base = std::mem::take(&mut self.streams);
        let mut empty = self.clone();
        empty.queues.clear();
        let earlier = origin.replicas.clone();
        let parts = reader.streams.iter().enumerate().map(|(nth, (&uid, stream))| {
            let label = format!("stream {} of {} ({})", nth + 1, reader.streams.len(), stream.stream.name);
            let mut part = empty.part(uid, &mut base);
            let replicas = earlier.range((uid, ShardId(0))..=(uid, ShardId(u32::MAX))).map(|(key, end)| (*key, *end));
            let mut own = Origin { replicas: replicas.collect(), ..Origin::default() };
            async move { part.salvage_stream(reader, stream, &mut own, &label).await.map(|ends| (ends, part, own)) }
        });
        let mut parts = futures::stream::iter(parts).buffered(STREAMS_AT_ONCE);

        let mut shards = Vec::new();
        while let Some((ends, part, own)) = parts.try_next().await? {
            shards.extend(ends);
            self.streams.extend(part.streams);
            self.queues.extend(part.queues);
            origin.replicas.extend(own.replicas);
        }
        Ok(shards)
    }

    async fn salvage_stream(
        &mut self,
        reader: &Reader<'_>,
        stream: &StreamMap,
        origin: &mut Origin,
        label: &str,
    ) -> Result<Vec<ShardEnd>, BackupError> {
        let uid = stream.stream.uid;
        let shared = Rc::clone(&self.shared);
        let memory = shared.reader().await;
        self.repair(stream, label).await?;
        let mut sources = BTreeMap::new();
        for (nth, shard) in stream.shards().iter().enumerate() {
            self.job.progress(|| format!("{label}: comparing shard {} of {}", nth + 1, stream.shards().len()));
            sources.insert(shard.id, self.source(reader, uid, shard, origin).await?);
        }
        self.fill_gaps(stream).await?;
        drop(memory);

        let is_ahead = |shard| matches!(sources[&shard], Source::Survivor | Source::Sealed);
        // A cursor is only valid with the records of its own replica.
        for (id, shard) in crate::queues::keys(stream).filter(|(_, shard)| is_ahead(*shard)) {
            let newest = reader.replicas(uid, shard).next();
            let progress = newest.and_then(|(replica, _)| replica.contents.queue(QueueKey { stream: uid, id }, shard));
            self.queues.extend(progress.map(|progress| ((id, shard), progress)));
        }
        if !self.extend(stream, is_ahead, label).await? {
            return failed(format!("{label} has changed while it was read: stop whatever writes to the directories"));
        }
        let records = self.streams.entry(uid).or_default();
        let aged_to = |shard: &ShardId| match reader.replicas(uid, *shard).next().filter(|_| is_ahead(*shard)) {
            Some((replica, _)) => replica.contents.state(|state| state.aged_to(uid)),
            None => records.aged_to,
        };
        records.aged_to = records.shards.keys().map(aged_to).min().flatten();

        let positions = &self.streams[&uid].shards;
        let undecryptable = reader.undecryptable.borrow();
        let ends = stream.shards().iter().map(|shard| {
            let last = positions.get(&shard.id);
            let number = |last: &Position| SequenceNumber::of_record(shard.epoch(), last.last, last.arrival);
            ShardEnd {
                stream: stream.stream.name.to_string(),
                shard_id: shard.id.to_string(),
                last_sequence_number: last.map(|last| number(last).to_string()),
                last_arrival: last.map(|last| last.arrival.to_rfc3339()),
                source: if undecryptable.contains(&(uid, shard.id)) { Source::UnknownKey } else { sources[&shard.id] },
            }
        });
        Ok(ends.collect())
    }

    /// Decides whether the shard's newest replica continues the backup.
    async fn source(
        &mut self,
        reader: &Reader<'_>,
        uid: StreamUid,
        &Shard { id: shard, group, .. }: &Shard,
        origin: &mut Origin,
    ) -> Result<Source, BackupError> {
        let earlier = origin.replicas.get(&(uid, shard)).copied();
        let known = self.streams.entry(uid).or_default().shards.get(&shard).copied();
        let Some((replica, row)) = reader.replicas(uid, shard).next() else {
            // The log of a replica can end before the shard's creation.
            let newest = reader.survivors.replicas.iter().find(|replica| replica.group == group);
            return Ok(match newest.filter(|replica| !replica.contents.state(|state| state.has_moved(uid, shard))) {
                None if earlier.is_none() => Source::NoSurvivor,
                Some(replica) if earlier <= Some(replica.end) && known.is_none() => {
                    origin.replicas.insert((uid, shard), replica.end);
                    Source::Survivor
                }
                _ => Source::Backup,
            });
        };

        if let Some(known) = known
            && !reader.has(uid, shard, known.last, known.arrival).await?
        {
            // The replica lacks the backup's last record. It may correct the backup only if an earlier salvage took
            // that record from an older replica. A group that the shard has left never may, whatever its term.
            if earlier.is_none_or(|earlier| earlier >= replica.end) || replica.group < group {
                // Later records without the backup's last one mean a directory that was restored from an old copy.
                let has_later = row.newest.is_some_and(|newest| newest.arrival > known.arrival);
                return Ok(if has_later && earlier.is_none() { Source::Diverged } else { Source::Backup });
            }
            if !self.rewind(reader, uid, shard, known).await? {
                return Ok(Source::Diverged);
            }
        }

        origin.replicas.insert((uid, shard), replica.end.max(earlier.unwrap_or_default()));
        Ok(if row.state == ShardState::Open { Source::Survivor } else { Source::Sealed })
    }

    /// Removes the chunks at the shard's end that an earlier salvage took from an older replica, and that a later leader
    /// has overwritten. They were never acknowledged. Returns false if a segment is unreadable.
    async fn rewind(
        &mut self,
        reader: &Reader<'_>,
        uid: StreamUid,
        shard: ShardId,
        known: Position,
    ) -> Result<bool, BackupError> {
        let mut records = self.streams[&uid].clone();
        // The last chunk that the backup and the replica both have.
        let mut shared = None;
        for place in (0..records.segments.len()).rev() {
            let Some(pages) = self.read_pages(&records.segments[place]).await? else { return Ok(false) };
            for chunk in pages.iter().filter(|(of, _)| *of == shard).flat_map(|(_, chunks)| chunks).rev() {
                if reader.has(uid, shard, chunk.last(), chunk.arrival()).await? {
                    shared = Some(Position { last: chunk.last(), arrival: chunk.arrival(), ..known });
                    break;
                }
            }

            let (kept, removed) = split(&pages, shard, shared.map_or(Counter::ZERO, |shared| shared.last.next()));
            if removed.first.is_some() {
                let kept = self.store(kept).await?;
                drop(records.segments.splice(place..=place, kept));
            }
            if shared.is_some() {
                break;
            }
        }

        records.shards.remove(&shard);
        records.shards.extend(shared.map(|shared| (shard, shared)));
        self.streams.insert(uid, records);
        Ok(true)
    }
}
