//! The client tokens of recent transactions.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_types::Timestamp;

use crate::limits::{EXPIRY_BATCH, TOKEN_LIFETIME};
use crate::row::{self, RowChange};

/// The MD5 of a transaction's encoded writes.
pub(super) type WritesDigest = [u8; 16];

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tokens {
    /// The expiry time in milliseconds, and the digest.
    by_token: BTreeMap<String, (u64, WritesDigest)>,
    by_expiry: BTreeSet<(u64, String)>,
}

impl Tokens {
    pub fn get(&self, token: &str, now: Timestamp) -> Option<WritesDigest> {
        self.by_token.get(token).filter(|(expiry, _)| *expiry > now.as_millis()).map(|(_, digest)| *digest)
    }

    pub fn insert(&mut self, token: String, entry: (u64, WritesDigest)) {
        if let Some((expiry, _)) = self.by_token.insert(token.clone(), entry) {
            self.by_expiry.remove(&(expiry, token.clone()));
        }
        self.by_expiry.insert((entry.0, token));
    }

    pub fn record(
        &mut self,
        token: String,
        digest: WritesDigest,
        now: Timestamp,
        tokens_max: usize,
        changes: &mut Vec<RowChange>,
    ) {
        if self.by_token.len() >= tokens_max {
            self.remove_oldest(changes);
        }
        let entry = (now.plus(TOKEN_LIFETIME).as_millis(), digest);
        changes.push((row::token_key(&token), Some(row::encode(&entry))));
        self.insert(token, entry);
    }

    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.by_expiry.first().is_some_and(|(expiry, _)| *expiry <= now.as_millis())
    }

    pub fn expire(&mut self, now: Timestamp, changes: &mut Vec<RowChange>) {
        for _ in 0..EXPIRY_BATCH {
            if !self.has_expired(now) {
                break;
            }
            self.remove_oldest(changes);
        }
    }

    pub fn rows(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        self.by_token.iter().map(|(token, entry)| (row::token_key(token), row::encode(entry)))
    }

    fn remove_oldest(&mut self, changes: &mut Vec<RowChange>) {
        if let Some((_, token)) = self.by_expiry.pop_first() {
            self.by_token.remove(&token);
            changes.push((row::token_key(&token), None));
        }
    }
}
