//! The replicated progress of all channels, with one row per channel and one per cursor.

use crate::progress::{ChannelKey, Cursor, Progress, Stage, Totals};
use anabranch_types::{ShardEpoch, StreamUid};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const ROW_VERSION: u8 = 1;

/// A row's key with its new value, or with `None` if it is deleted.
type RowChange = (Vec<u8>, Option<Vec<u8>>);
/// The row without a shard holds the channel's totals and failure.
type RowKey = (ChannelKey, Option<ShardEpoch>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Replaces a shard's cursor and adds to the totals, if the cursor has the `expected` version. `None` stands for no
    /// cursor.
    Swap {
        shard: ShardEpoch,
        expected: Option<u64>,
        cursor: Option<Cursor>,
        added: Totals,
    },
    /// Sets or clears [`Progress::failure`].
    Report(Option<(ShardEpoch, String)>),
    Delete,
}

#[derive(Debug, thiserror::Error)]
#[error("a row of a channel is corrupt or of a newer format")]
pub struct CorruptRow;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Channels(BTreeMap<ChannelKey, Progress>);

impl Channels {
    /// Appends the changed rows. Returns false for a swap that expects another version.
    pub fn apply(&mut self, key: ChannelKey, command: Command, rows: &mut Vec<RowChange>) -> bool {
        let is_delete = matches!(command, Command::Delete);
        let mut changed: Vec<Option<ShardEpoch>> = vec![None];
        match command {
            Command::Swap { shard, expected, cursor, added } => {
                if self.0.get(&key).and_then(|own| own.cursors.get(&shard)).map(|own| own.version) != expected {
                    return false;
                }
                let progress = self.0.entry(key).or_default();
                let before = progress.totals;
                progress.totals.include(added);
                debug_assert!(progress.totals.covers(before), "no delivery and no loss is ever forgotten");
                // The cursor has no such check. Its owner chooses it, and a restored disk can issue counters again.
                progress.cursors.remove(&shard);
                progress.cursors.extend(cursor.map(|cursor| (shard, cursor)));
                changed.push(Some(shard));
            }
            Command::Report(failure) => self.0.entry(key).or_default().failure = failure,
            Command::Delete => changed.extend(self.0.remove(&key).unwrap_or_default().cursors.into_keys().map(Some)),
        }

        if let Some(Progress { failure, cursors, .. }) = self.0.get_mut(&key) {
            // No worker would clear the failure of such a shard.
            failure.take_if(|(shard, _)| cursors.get(&*shard).is_none_or(|cursor| cursor.stage == Stage::Finished));
        }
        debug_assert_eq!(self.0.contains_key(&key), !is_delete, "a channel has a row of its own until it is deleted");
        rows.extend(changed.into_iter().map(|shard| (encode(&(key, shard)), self.value((key, shard)))));
        true
    }

    pub fn keys(&self) -> impl Iterator<Item = ChannelKey> {
        self.0.keys().copied()
    }

    pub fn progress(&self, key: ChannelKey) -> Progress {
        self.0.get(&key).cloned().unwrap_or_default()
    }

    /// All rows, in the same order on every replica. A channel's row precedes those of its cursors.
    pub fn rows(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let keys = self.0.iter().flat_map(|(key, progress)| {
            std::iter::once(None).chain(progress.cursors.keys().copied().map(Some)).map(move |shard| (*key, shard))
        });
        keys.filter_map(move |key| Some((encode(&key), self.value(key)?)))
    }

    /// # Errors
    /// When the row cannot be decoded.
    pub fn load_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), CorruptRow> {
        let (channel, shard): RowKey = decode(key)?;
        if let Some(shard) = shard {
            let cursor = decode(value)?;
            self.0.entry(channel).or_default().cursors.insert(shard, cursor);
        } else {
            let summary = decode::<(Totals, Option<(ShardEpoch, String)>)>(value)?;
            let progress = self.0.entry(channel).or_default();
            (progress.totals, progress.failure) = summary;
        }
        Ok(())
    }

    /// Adds one of the [`Channels::rows`] of another cluster. A row that exists is left unchanged.
    ///
    /// # Errors
    /// When the row cannot be decoded.
    pub fn import_row(&mut self, key: &[u8], value: &[u8], rows: &mut Vec<RowChange>) -> Result<(), CorruptRow> {
        let (channel, shard): RowKey = decode(key)?;
        if let Some(shard) = shard {
            let cursor: Cursor = decode(value)?;
            // A finished shard can be open again after a restore or a salvage.
            let stage = if cursor.stage == Stage::Finished { Stage::Reading } else { cursor.stage };
            let cursor = Some(Cursor { stage, ..cursor });
            self.apply(channel, Command::Swap { shard, expected: None, cursor, added: Totals::default() }, rows);
        } else if !self.0.contains_key(&channel) {
            self.load_row(key, value)?;
            self.apply(channel, Command::Report(None), rows);
        }
        Ok(())
    }

    /// A row's key under the uid that `uids` has for its stream, if it has one.
    ///
    /// # Errors
    /// When the key cannot be decoded.
    pub fn move_key(key: &[u8], uids: &BTreeMap<StreamUid, StreamUid>) -> Result<Option<Vec<u8>>, CorruptRow> {
        let (channel, shard): RowKey = decode(key)?;
        Ok(uids.get(&channel.stream).map(|&stream| encode(&(ChannelKey { stream, ..channel }, shard))))
    }

    fn value(&self, (channel, shard): RowKey) -> Option<Vec<u8>> {
        let progress = self.0.get(&channel)?;
        match shard {
            Some(shard) => progress.cursors.get(&shard).map(encode),
            None => Some(encode(&(&progress.totals, &progress.failure))),
        }
    }
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(&(ROW_VERSION, value)).expect("serializing into a vector cannot fail")
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CorruptRow> {
    match postcard::take_from_bytes::<(u8, T)>(bytes) {
        Ok(((ROW_VERSION, value), [])) => Ok(value),
        _ => Err(CorruptRow),
    }
}
