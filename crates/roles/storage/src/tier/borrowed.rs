//! Reads the objects that a backup refers to. No shard of this cluster needs to have their row.

use super::objects::{Fault, TierObjects};
use crate::backup::PAGE_BYTES;
use anabranch_cluster::{ShardKey, TierPart, TierRead, TierSpan, pack};
use anabranch_runtime::blocking;
use anabranch_shard::{ObjectHeader, Page, StoredChunk, Target, TierRow, plain_chunk_bytes};
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use futures::future::try_join_all;

fn span_of(page: &Page) -> TierSpan {
    let previous = page.previous.map(|last| (last.counter, last.arrival));
    TierSpan { number: page.object.number, previous, last: page.last().counter }
}

impl TierObjects {
    /// Returns the encoded reply for a row of [`TierRow::referenced`].
    ///
    /// # Errors
    /// The cause, if the store does not respond.
    pub async fn read_referenced(&self, shard: ShardId, row: &TierRow, read: TierRead) -> Result<Bytes, String> {
        let referenced = Referenced { objects: self, shard, row };
        match read {
            TierRead::Headers { first, count } => Ok(pack(&referenced.spans(first, count).await?, &[])),
            TierRead::Retired => Err("this read is retired".to_owned()),
            TierRead::Beyond(last) => Ok(pack(&referenced.beyond(last).await?, &[])),
            TierRead::Pages { number, from } => referenced.part(number, from).await,
        }
    }
}

struct Referenced<'a> {
    objects: &'a TierObjects,
    shard: ShardId,
    row: &'a TierRow,
}

impl Referenced<'_> {
    async fn header(&self, number: u64) -> Result<Option<ObjectHeader>, String> {
        // Each run of the row names its stream.
        let key = ShardKey { stream: StreamUid(0), shard: self.shard };
        Ok(self.objects.header(self.objects.name(key, self.row, number)).await?.ok())
    }

    async fn spans(&self, first: u64, count: u8) -> Result<Vec<TierSpan>, String> {
        let mut spans: Vec<TierSpan> = Vec::new();
        for some in Vec::from_iter((first..self.row.next).take(count.into())).chunks(TierRead::HEADERS_AT_ONCE) {
            let headers = try_join_all(Vec::from_iter(some.iter().map(|number| self.header(*number)))).await?;
            for page in headers.iter().flatten().flat_map(ObjectHeader::pages).filter(|page| !page.is_gap()) {
                match spans.last_mut() {
                    Some(span) if span.last.next() == page.counters().start => span.last = page.last().counter,
                    _ => spans.push(span_of(&page)),
                }
            }
        }
        Ok(spans)
    }

    /// The ranges of objects after the row that may have a record after `last`.
    async fn beyond(&self, last: Counter) -> Result<Vec<String>, String> {
        let source = self.row.run_of(self.row.next).source.ok_or("the row names no folder")?;
        let mut ranges = Vec::new();
        for listed in self.objects.newer(source, self.shard, self.row).await? {
            let newest = self.objects.header(listed.name(listed.end - 1)).await?.ok();
            if newest.is_none_or(|header| header.last().counter > last) {
                ranges.push(listed.to_string());
            }
        }
        Ok(ranges)
    }

    async fn part(&self, number: u64, from: Counter) -> Result<Bytes, String> {
        let header = self.header(number).await?;
        let first = header.as_ref().and_then(|header| header.page_of(Target { from, at: Timestamp::EPOCH }));
        let Some((header, first)) = header.zip(first) else { return Ok(pack(&None::<TierPart>, &[])) };
        let pages = match self.objects.run_from(&header, first).await {
            Ok(pages) => pages,
            Err(Fault::Unreadable { .. }) => Vec::new(),
            Err(Fault::Unreachable(cause)) => return Err(cause),
        };

        let object_bytes = header.pages().last().map_or(0, |page| page.stored().end);
        let mut part =
            TierPart { span: span_of(&first), is_intact: false, plain_bytes: 0, object_bytes, uploaded_bytes: None };
        let mut list = Vec::new();
        for (page, chunks) in pages {
            let bytes: u64 = chunks.iter().map(|chunk| plain_chunk_bytes(chunk.value()) as u64).sum();
            // A restore imports a part as one log entry.
            if page.is_gap() || (part.is_intact && part.plain_bytes + bytes > PAGE_BYTES as u64) {
                break;
            }
            chunks.iter().for_each(|chunk| chunk.write(&mut list));
            part.span.last = page.last().counter;
            part.plain_bytes += bytes;
            part.is_intact = true;
        }
        if part.span.last == header.last().counter {
            part.uploaded_bytes = Some(self.bytes_through(number).await?.saturating_sub(header.earlier_bytes));
        }

        let expanded =
            blocking(move || StoredChunk::expand_list(list.into())).await.map_err(|error| error.to_string())?;
        part.is_intact &= expanded.is_ok();
        Ok(pack(&Some(part), &expanded.unwrap_or_default()))
    }

    /// The bytes that were uploaded up to the end of an object, or 0 if the next header is unreadable.
    async fn bytes_through(&self, number: u64) -> Result<u64, String> {
        if number.saturating_add(1) >= self.row.next {
            return Ok(self.row.uploaded_bytes);
        }
        Ok(self.header(number + 1).await?.map_or(0, |next| next.earlier_bytes))
    }
}
