//! Reads, writes and deletes a cluster's objects. Nothing is cached here.

use super::damage::Stored;
use crate::metrics;
use anabranch_cluster::ShardKey;
use anabranch_runtime::blocking;
use anabranch_s3::{StoreError, TierStore};
use anabranch_shard::{
    BuiltObject, HEADER_BYTES_MAX, ObjectHeader, ObjectName, ObjectSearch, Page, StoredChunk, Target, TierRow,
    counter_after,
};
use anabranch_types::{ClusterId, Counter, RecordMark, ShardId, StreamUid};
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// An upload is read back in parts of this size.
pub(super) const READ_BACK_BYTES: usize = 4 << 20;
const DELETES_AT_ONCE: usize = 16;
/// A search takes more failing objects than this for an outage.
const FAILING_MAX: usize = 64;
const MARKER_TEXT: &str = "This folder is the tier of an Anabranch cluster. Do not change or delete its objects.\n";

pub(super) type PageChunks = (Page, Vec<StoredChunk>);

#[derive(Debug, Clone)]
pub(crate) enum Fault {
    /// The store did not serve a request. That proves nothing about its objects.
    Unreachable(String),
    /// The object with these records is missing, corrupt or keeps failing. It may come back.
    Unreadable { counters: Range<Counter>, reason: String },
}

impl From<String> for Fault {
    fn from(cause: String) -> Self {
        Fault::Unreachable(cause)
    }
}

impl From<StoreError> for Fault {
    fn from(error: StoreError) -> Self {
        Fault::Unreachable(error.to_string())
    }
}

/// The result of reading pages by a header that may be outdated.
pub(super) enum PageRead<T> {
    Intact(T),
    /// The object has this header now, as after a trim.
    Replaced(ObjectHeader),
}

impl<T> PageRead<T> {
    fn unless_replaced(self) -> Result<T, Fault> {
        match self {
            PageRead::Intact(read) => Ok(read),
            PageRead::Replaced(header) => {
                Err(Fault::Unreachable(format!("{} was replaced while it was read", header.name.key())))
            }
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum UploadError {
    #[error(
        "{key} exists with other records, so the disks were rolled back, or a copy of them has written to the tier. \
         Stop any copy. If this lasts, run `anabranch upgrade finish`"
    )]
    Conflict { key: String },
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{0}")]
    Other(String),
}

impl From<String> for UploadError {
    fn from(cause: String) -> Self {
        UploadError::Other(cause)
    }
}

#[derive(Clone)]
pub struct TierObjects {
    store: Arc<dyn TierStore>,
    pub(super) cluster: ClusterId,
    pub(super) found_marker: Arc<Mutex<Option<u128>>>,
}

fn listing<T>(folder: &str, result: Result<T, StoreError>) -> Result<T, StoreError> {
    metrics::tier_request("list", result.is_ok().then_some(0));
    result.map_err(|error| error.in_request("LIST", folder))
}

impl TierObjects {
    pub fn new(store: Arc<dyn TierStore>, cluster: ClusterId) -> Self {
        TierObjects { store, cluster, found_marker: Arc::default() }
    }

    pub(super) fn name(&self, key: ShardKey, row: &TierRow, number: u64) -> ObjectName {
        row.name((self.cluster, key.stream), key.shard, number)
    }

    pub(super) async fn get(&self, key: &str, range: Range<u64>) -> Result<Option<Bytes>, StoreError> {
        if range.is_empty() {
            return Ok(Some(Bytes::new()));
        }
        let result = self.store.get(key, range).await;
        metrics::tier_request("get", result.as_ref().ok().map(|found| found.as_ref().map_or(0, Bytes::len)));
        result.map_err(|error| error.in_request("GET", key))
    }

    pub(super) async fn put(&self, key: &str, body: Bytes) -> Result<(), StoreError> {
        let bytes = body.len();
        let result = self.store.put(key, body).await;
        metrics::tier_request("put", result.is_ok().then_some(bytes));
        result.map_err(|error| error.in_request("PUT", key))
    }

    pub(super) async fn delete(&self, key: &str) -> Result<(), StoreError> {
        let result = self.store.delete(key).await;
        metrics::tier_request("delete", result.is_ok().then_some(0));
        result.map_err(|error| error.in_request("DELETE", key))
    }

    pub(super) async fn header(&self, name: ObjectName) -> Result<Stored<ObjectHeader>, StoreError> {
        let corrupt = |error| Stored::Unreadable(format!("{} has a {error}", name.key()));
        Ok(match self.read(name, 0..HEADER_BYTES_MAX).await? {
            Stored::Intact(bytes) => ObjectHeader::decode(name, &bytes).map_or_else(corrupt, Stored::Intact),
            Stored::Unreadable(reason) => Stored::Unreadable(reason),
        })
    }

    /// Runs `search` to its end, and passes each header to `seen`.
    pub(super) async fn search(
        &self,
        key: ShardKey,
        row: &TierRow,
        search: &mut ObjectSearch,
        seen: impl Fn(&ObjectHeader),
    ) -> Result<ObjectHeader, Fault> {
        let mut failing = BTreeMap::new();
        while let Some(number) = search.probe() {
            let name = self.name(key, row, number);
            let mut bytes = None;
            if !failing.contains_key(&number) {
                match self.get(&name.key(), 0..HEADER_BYTES_MAX).await {
                    Ok(found) => bytes = found,
                    Err(cause) if failing.len() == FAILING_MAX || !self.serves_others(name, 2).await => {
                        return Err(cause.into());
                    }
                    Err(cause) => drop(failing.insert(number, cause)),
                }
            }

            let Some(header) = bytes.and_then(|bytes| ObjectHeader::decode(name, &bytes).ok()) else {
                search.unreadable();
                continue;
            };
            seen(&header);
            if search.observe(&header) {
                return Ok(header);
            }
        }
        self.confirm_loss(key, row, search, failing).await.inspect(seen)
    }

    /// Asks again for the objects that a search has passed over, because one failure proves nothing.
    async fn confirm_loss(
        &self,
        key: ShardKey,
        row: &TierRow,
        search: &ObjectSearch,
        mut failing: BTreeMap<u64, StoreError>,
    ) -> Result<ObjectHeader, Fault> {
        // The part of the store that has the marker may be the only one that works.
        if failing.len() as u64 == (row.next - row.first).max(2)
            && let Some((_, cause)) = failing.pop_first()
        {
            return Err(Fault::Unreachable(format!("{cause}, and so did all other objects of the shard")));
        }

        let came_back = |header: ObjectHeader| {
            let fault = Fault::Unreachable(format!("{} has just come back", header.name.key()));
            if search.is_result(&header) { Ok(header) } else { Err(fault) }
        };
        failing.retain(|number, _| search.candidates().contains(number) && *number > search.lowest());
        for number in failing.into_keys() {
            if let Stored::Intact(header) = self.header(self.name(key, row, number)).await? {
                return came_back(header);
            }
        }

        let name = self.name(key, row, search.lowest());
        match self.header(name).await? {
            Stored::Unreadable(reason) => Err(Fault::Unreadable { counters: search.remaining(), reason }),
            Stored::Intact(header) if counter_after(header.previous) <= search.remaining().start => came_back(header),
            Stored::Intact(_) => {
                let reason = format!("{} does not continue the object before it", name.key());
                Err(Fault::Unreadable { counters: search.remaining(), reason })
            }
        }
    }

    /// Removes the objects that are gone from a row of [`TierRow::referenced`]. Their owner deletes the oldest first.
    ///
    /// # Errors
    /// The cause, if the store does not respond.
    pub async fn surviving(&self, shard: ShardId, mut row: TierRow) -> Result<TierRow, String> {
        let key = ShardKey { stream: StreamUid(0), shard };
        let mut numbers = row.first..row.next;
        let mut probe = numbers.start;
        let mut oldest = None;

        while !numbers.is_empty() {
            let mut header = self.header(self.name(key, &row, probe)).await?;
            // Check the previous object too, or one lost object would look like the last of the deleted ones.
            if matches!(header, Stored::Unreadable(_)) && probe > numbers.start {
                header = self.header(self.name(key, &row, probe - 1)).await?;
            }
            match header {
                Stored::Intact(header) => numbers.end = oldest.insert(header).name.number,
                Stored::Unreadable(_) => numbers.start = probe + 1,
            }
            probe = numbers.start.midpoint(numbers.end);
        }

        if let Some(header) = &oldest
            && self.has_other_records(key, &row, header).await?
        {
            oldest = None;
        }
        row.start_at(oldest.as_ref());
        Ok(row)
    }

    /// Whether the newest of the row's objects was written again, as by a cluster that was rolled back to older disks.
    async fn has_other_records(&self, key: ShardKey, row: &TierRow, oldest: &ObjectHeader) -> Result<bool, String> {
        let mut newest = (oldest.name.number, oldest.last());
        let mut numbers = newest.0 + 1..row.next;
        let mut probe = row.next - 1;
        while !numbers.is_empty() {
            match self.header(self.name(key, row, probe)).await? {
                Stored::Intact(header) => {
                    newest = (probe, header.last());
                    numbers.start = probe + 1;
                }
                Stored::Unreadable(_) => numbers.end = probe,
            }
            probe = numbers.start.midpoint(numbers.end);
        }

        let (number, last) = newest;
        let differing = row.uploaded.filter(|known| {
            if number + 1 == row.next {
                last != *known
            } else {
                last.counter >= known.counter || last.arrival > known.arrival
            }
        });
        let Some(known) = differing else { return Ok(false) };

        // A repair may only have moved the boundaries.
        match self.has_chunk(key, row, known).await {
            Ok(has_chunk) => Ok(!has_chunk),
            Err(Fault::Unreadable { .. }) => Ok(true),
            Err(Fault::Unreachable(cause)) => Err(cause),
        }
    }

    /// Whether an object has a chunk that ends with the uploaded record `last`.
    async fn has_chunk(&self, key: ShardKey, row: &TierRow, last: RecordMark) -> Result<bool, Fault> {
        let target = Target { from: last.counter, at: last.arrival };
        let mut search = ObjectSearch::new(row, target).expect("the record is uploaded");
        let header = self.search(key, row, &mut search, |_| {}).await?;
        let chunks = self.chunks(&header, header.page_of(target).expect("its last page reaches the target")).await?;
        Ok(chunks.iter().any(|chunk| (chunk.last(), chunk.arrival()) == (last.counter, last.arrival)))
    }

    pub(super) async fn page(&self, header: &ObjectHeader, page: Page) -> Result<PageRead<Vec<StoredChunk>>, Fault> {
        let key = header.name.key();
        let reason = match self.read(header.name, page.stored()).await? {
            Stored::Unreadable(reason) => reason,
            Stored::Intact(stored) => {
                match blocking(move || page.decode(stored)).await.map_err(|error| error.to_string())? {
                    Ok(chunks) => return Ok(PageRead::Intact(chunks)),
                    Err(error) => format!("{key} has a {error}"),
                }
            }
        };

        match self.header(header.name).await? {
            Stored::Intact(current) if current != *header => Ok(PageRead::Replaced(current)),
            Stored::Intact(_) => Err(Fault::Unreadable { counters: page.counters(), reason }),
            Stored::Unreadable(reason) => {
                let counters = counter_after(header.previous)..header.last().counter.next();
                Err(Fault::Unreadable { counters, reason })
            }
        }
    }

    /// Reads the adjacent pages of `run` in one request, up to the first bad one. The result has at least one page.
    /// Anything else is the result of [`TierObjects::page`] for the first page, so a bad page costs only its own range.
    pub(super) async fn pages(
        &self,
        header: &ObjectHeader,
        run: Vec<Page>,
    ) -> Result<PageRead<Vec<PageChunks>>, Fault> {
        let first = *run.first().expect("a run has a page");
        let start = first.stored().start;
        if let [_, .., last] = run[..]
            && let Ok(Some(stored)) = self.get(&header.name.key(), start..last.stored().end).await
        {
            let decode = move |page: Page| {
                let own = stored.get((page.stored().start - start) as usize..(page.stored().end - start) as usize)?;
                // A slice would keep the whole response in memory for as long as one page is cached.
                Some((page, page.decode(Bytes::copy_from_slice(own)).ok()?))
            };
            let run = run.clone();
            let intact = blocking(move || Vec::from_iter(run.into_iter().map_while(decode))).await.unwrap_or_default();
            if !intact.is_empty() {
                return Ok(PageRead::Intact(intact));
            }
        }

        let mut intact = match self.page(header, first).await? {
            PageRead::Intact(chunks) => vec![(first, chunks)],
            PageRead::Replaced(replaced) => return Ok(PageRead::Replaced(replaced)),
        };
        // Some stores fail any request that includes a corrupt byte. The next run would fail in the same way.
        for page in run.into_iter().skip(1) {
            let Ok(PageRead::Intact(chunks)) = self.page(header, page).await else { break };
            intact.push((page, chunks));
        }
        Ok(PageRead::Intact(intact))
    }

    /// Like [`TierObjects::pages`], for about 2 MiB from `first` on, and a caller that starts over if the object was replaced.
    pub(super) async fn run_from(&self, header: &ObjectHeader, first: Page) -> Result<Vec<PageChunks>, Fault> {
        self.pages(header, header.run_from(first)).await?.unless_replaced()
    }

    /// Like [`TierObjects::page`], for a caller that starts over if the object was replaced.
    pub(super) async fn chunks(&self, header: &ObjectHeader, page: Page) -> Result<Vec<StoredChunk>, Fault> {
        self.page(header, page).await?.unless_replaced()
    }

    /// Uploads an object and reads it back. It replaces only an object with the same range, or a corrupt one.
    pub(super) async fn upload(&self, object: &BuiltObject) -> Result<(), UploadError> {
        let BuiltObject { header, bytes, .. } = object;
        let key = header.name.key();
        if let Stored::Intact(found) = self.header(header.name).await?
            && (found.previous, found.last()) != (header.previous, header.last())
        {
            return Err(UploadError::Conflict { key });
        }
        self.put(&key, bytes.clone()).await?;
        for (nth, part) in bytes.chunks(READ_BACK_BYTES).enumerate() {
            let start = (nth * READ_BACK_BYTES) as u64;
            if self.get(&key, start..start + part.len() as u64).await?.as_deref() != Some(part) {
                return Err(format!("{key} was read back with other bytes than were written").into());
            }
        }
        Ok(())
    }

    pub(super) async fn delete_numbers(
        &self,
        key: ShardKey,
        row: &TierRow,
        numbers: Range<u64>,
    ) -> Result<(), StoreError> {
        self.delete_keys(numbers.map(|number| self.name(key, row, number).key())).await
    }

    /// One object that cannot be deleted does not keep the others.
    pub(super) async fn delete_keys(&self, mut keys: impl Iterator<Item = String> + Send) -> Result<(), StoreError> {
        let mut result = Ok(());
        loop {
            let some = Vec::from_iter(keys.by_ref().take(DELETES_AT_ONCE));
            let results = join_all(Vec::from_iter(some.iter().map(|key| self.delete(key)))).await;
            let has_progress = results.iter().any(Result::is_ok);
            result = results.into_iter().fold(result, Result::and);
            if !has_progress {
                return result;
            }
        }
    }

    /// Some keys of records in `folder` and below it.
    pub(super) async fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        let mut keys = listing(folder, self.store.list(folder).await)?;
        keys.retain(|key| ObjectName::is_key(key));
        Ok(keys)
    }

    pub(super) async fn folders(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        listing(folder, self.store.folders(folder).await)
    }

    pub(super) async fn numbers(&self, folder: &str, from: u64) -> Result<Option<Range<u64>>, StoreError> {
        listing(folder, self.store.numbers(folder, from).await)
    }

    /// Deletes the objects of records in a folder that this cluster owns. Anything else was put there by someone else.
    pub(super) async fn empty_folder(&self, folder: &str) -> Result<(), StoreError> {
        let mut deleted = Vec::new();
        loop {
            let keys = self.list(folder).await?;
            if keys.is_empty() {
                return Ok(());
            }
            if keys == deleted {
                return Err(StoreError::Failed(format!("the store still lists the deleted objects of {folder}")));
            }
            self.delete_keys(keys.clone().into_iter()).await?;
            deleted = keys;
        }
    }

    pub(super) fn marker_key(&self, marker: u128) -> String {
        format!("{:032x}/marker-{marker:032x}", self.cluster.0)
    }

    /// Whether this is the store in which the cluster has written `marker`.
    ///
    /// # Errors
    /// The cause, if the store does not respond.
    pub async fn has_marker(&self, marker: u128) -> Result<bool, String> {
        let is_found = self.get(&self.marker_key(marker), 0..1).await?.is_some();
        if is_found {
            *self.found_marker.lock() = Some(marker);
        }
        Ok(is_found)
    }

    pub(super) async fn put_marker(&self, marker: u128) -> Result<(), StoreError> {
        self.put(&self.marker_key(marker), Bytes::from_static(MARKER_TEXT.as_bytes())).await
    }

    pub(super) async fn delete_marker(&self, marker: u128) -> Result<(), StoreError> {
        self.delete(&self.marker_key(marker)).await
    }
}
