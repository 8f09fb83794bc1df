//! Plain puts and reads over the AWS API, for `anabranch bench`.

use crate::reader::{Lane, Position, Reader};
use crate::retry::{CallError, Kind, Retry, found};
use crate::source::consumer_arn;
use crate::stream::Stream;
use crate::target::PutResponse;
use anabranch_runtime::{OsRandom, Random};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde_json::json;
use std::collections::{HashMap, HashSet};
use std::time::Duration;

/// Within the shortest deduplication window, so that a repeated call stores nothing twice.
const PUT_TIME_MAX: Duration = Duration::from_secs(90);

/// Why the records without an acknowledgement got none.
#[derive(Debug)]
pub struct PutFailure {
    pub may_be_stored: bool,
    pub message: String,
}

impl Stream {
    /// Puts keys with their data, and retries for up to 90 s. `acknowledge` gets the index of each stored record once.
    ///
    /// The keys must differ, or a throttled record could be overtaken.
    pub async fn put_all(&self, records: &[(u64, Bytes)], acknowledge: impl Fn(usize)) -> Result<(), PutFailure> {
        let mut may_be_stored = false;
        let attempts = self.put_until_stored(records, acknowledge, &mut may_be_stored);
        let message = match tokio::time::timeout(PUT_TIME_MAX, attempts).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error.root_cause().to_string(),
            Err(_) => format!("no acknowledgement in {PUT_TIME_MAX:?}"),
        };
        Err(PutFailure { may_be_stored, message })
    }

    async fn put_until_stored(
        &self,
        records: &[(u64, Bytes)],
        acknowledge: impl Fn(usize),
        may_be_stored: &mut bool,
    ) -> anyhow::Result<()> {
        let mut retry = Retry::new(&self.endpoint, "PutRecords");
        let mut is_stored = vec![false; records.len()];
        let mut sent: Vec<usize> = Vec::new();
        let mut invocation = String::new();
        loop {
            // After an unknown outcome, only the same call is recognised as a retry.
            let is_repeat = std::mem::replace(may_be_stored, true);
            if !is_repeat {
                sent = (0..records.len()).filter(|index| !is_stored[*index]).collect();
                invocation = format!("{:032x}", OsRandom.u128());
            }
            let body = self.put_body(sent.iter().map(|index| &records[*index]));

            let mut errors = Vec::new();
            match self.endpoint.attempt::<PutResponse>("PutRecords", body, Some(&invocation)).await {
                Ok(response) => {
                    for (index, result) in sent.iter().zip(response.records) {
                        if let Some(code) = result.error_code {
                            errors.push(CallError::new(400, &code, &result.error_message.unwrap_or_default()));
                        } else if !std::mem::replace(&mut is_stored[*index], true) {
                            acknowledge(*index);
                        }
                    }
                }
                Err(error) => errors.push(error),
            }
            if !is_stored.contains(&false) {
                return Ok(());
            }

            let worst = errors.into_iter().max_by_key(|error| error.kind == Kind::Unknown);
            let error = worst.unwrap_or_else(|| CallError::new(500, "invalid response", "it lacks results"));
            *may_be_stored = is_repeat || error.kind == Kind::Unknown;
            retry.pause(error).await?;
        }
    }

    fn put_body<'a>(&self, records: impl Iterator<Item = &'a (u64, Bytes)> + Clone) -> Bytes {
        let mut body = format!(r#"{{"StreamName":{},"Records":["#, json!(self.name));
        body.reserve(records.clone().map(|(_, data)| data.len() / 3 * 4 + 64).sum());
        for (key, data) in records {
            body.extend([r#"{"PartitionKey":""#, &key.to_string(), r#"","Data":""#]);
            base64_simd::STANDARD.encode_append(data, &mut body);
            body.push_str(r#""},"#);
        }
        body.pop();
        body.push_str("]}");
        body.into()
    }

    /// Subscribes to all shards from their start, parents before their children. `deliver` gets each record's shard
    /// and data, and `started` is called once the first shards have responded. It returns only an error.
    pub async fn read_all(&self, started: impl Fn(), deliver: impl Fn(&str, &[u8])) -> anyhow::Error {
        match self.read_lineage(started, deliver).await {
            Ok(()) => anyhow::anyhow!("{} has no shard left to read", self.name),
            // The mirror's own messages advise on a copy.
            Err(error) => match found(self.call("DescribeStreamSummary", json!({})).await) {
                Ok(None) => anyhow::anyhow!("{} was deleted", self.name),
                _ => anyhow::anyhow!("{}", error.root_cause()),
            },
        }
    }

    async fn read_lineage(&self, started: impl Fn(), deliver: impl Fn(&str, &[u8])) -> anyhow::Result<()> {
        self.describe().await?;
        let consumer = consumer_arn(self, "bench").await?;
        let lane = Lane::for_copies();
        let mut shards = self.list().await?;

        let silent = std::cell::RefCell::new(shards.keys().cloned().collect::<HashSet<String>>());
        let read = async |id: String| {
            let mut reader = Reader::new(self, &id, Position::Oldest);
            reader.lane = &lane;
            reader.consumer = Some(&consumer);
            let mut data = Vec::new();
            loop {
                let page = reader.next().await?;
                if silent.borrow_mut().remove(&id) && silent.borrow().is_empty() {
                    started();
                }
                for record in &page.records {
                    data.clear();
                    base64_simd::STANDARD.decode_append(&record.base64, &mut data)?;
                    deliver(&id, &data);
                }
                if page.is_last {
                    return anyhow::Ok((id.clone(), self.list().await?));
                }
            }
        };

        let mut has_ended: HashMap<String, bool> = HashMap::new();
        let mut reads = FuturesUnordered::new();
        loop {
            for (id, shard) in &shards {
                let is_ready = shard.parents.iter().all(|parent| has_ended.get(parent) == Some(&true));
                if is_ready && !has_ended.contains_key(id) {
                    has_ended.insert(id.clone(), false);
                    reads.push(read(id.clone()));
                }
            }

            let Some((ended, listed)) = reads.next().await.transpose()? else { return Ok(()) };
            has_ended.insert(ended, true);
            shards.extend(listed);
        }
    }
}
