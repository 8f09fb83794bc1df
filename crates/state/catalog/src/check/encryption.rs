//! Invariants of stream encryption.

use super::{Violation, ensure};
use crate::limits::{DATA_KEYS_MAX, ENCRYPTION_SWITCHES_PER_DAY, RECENT_ENCRYPTION_CALLS_MAX};
use crate::stream::StreamMap;

pub(super) fn check(stream: &StreamMap) -> Result<(), Violation> {
    let uid = stream.stream.uid;
    let encryption = stream.encryption();
    let setting = &encryption.setting;
    let keys = &encryption.keys;
    let counted = (1..=DATA_KEYS_MAX).zip(keys).all(|(number, (id, key))| id.0 == number && key.id == *id);
    ensure(counted && keys.len() <= DATA_KEYS_MAX as usize, "data keys count from 1 in their stream", || {
        format!("stream {uid}: {:?}", keys.keys())
    })?;

    let active_key = setting.active_key.as_ref().map(|active_key| active_key.key);
    ensure(active_key.is_none_or(|key| keys.contains_key(&key)), "the active data key exists", || {
        format!("stream {uid}: {active_key:?} of {}", keys.len())
    })?;

    let switched = setting.switched.len();
    let recent = setting.recent.len();
    ensure(
        switched <= ENCRYPTION_SWITCHES_PER_DAY
            && recent <= RECENT_ENCRYPTION_CALLS_MAX
            && setting.switched.is_sorted(),
        "recent encryption changes are bounded and sorted",
        || format!("stream {uid}: {switched} changes, {recent} calls"),
    )
}
