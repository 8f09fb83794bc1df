//! The state that a stream's shards in one group share.
//!
//! Together with its shards' rows it is enough to rebuild a catalog that was lost (D8).

use crate::codec::{Malformed, Reader, Writer};
use crate::group_state::policy::{read_span, write_span};
use crate::group_state::running_time::{Exemption, RestoreGap, RunningTime};
use anabranch_types::{AccountId, StreamName, StreamUid, Timestamp};
use bytes::{BufMut, Bytes};
use std::time::Duration;

/// The newest version of a stream's row. Version 2 adds the retention change, version 3 the local retention,
/// version 4 the exemption, and version 5 the gap of a restore.
pub(crate) const STREAM_ROW_VERSION: u8 = 5;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stream {
    /// Which incarnation; the key of its row.
    pub uid: StreamUid,
    pub name: StreamName,
    pub account: AccountId,
    pub created: Timestamp,
    /// How long it keeps records.
    pub retention: Duration,
    /// Records that arrived before this stay expired if the retention grows or the clock falls. Never decreases.
    pub trim_floor: Timestamp,
    /// The number of the change that set its retention. 0 for the initial retention. Never decreases.
    pub retention_change: u64,
    /// How long records stay on disk once the tier has them. `None` stops uploads and releases.
    pub local_retention: Option<Duration>,
    /// The version of the catalog that `local_retention` is from. 0 if it was never set.
    pub tiering_version: u64,
    pub(crate) exemption: Exemption,
    pub(crate) restore_gap: Option<RestoreGap>,
    /// The sum of the group's gaps that its records wait for. Not stored.
    pub(crate) delay: Duration,
}

impl Stream {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let version = if self.restore_gap.is_some() {
            STREAM_ROW_VERSION
        } else if self.exemption != Exemption::default() {
            4
        } else if self.tiering_version > 0 {
            3
        } else {
            1 + u8::from(self.retention_change > 0)
        };
        let mut row = vec![version];
        write_name(&mut row, &self.name);
        write_account(&mut row, self.account);
        row.timestamp(self.created);
        write_span(&mut row, self.retention);
        row.timestamp(self.trim_floor);
        if version > 1 {
            row.put_u64(self.retention_change);
        }
        if version > 2 {
            row.put_u64(self.tiering_version);
            write_span(&mut row, self.local_retention.unwrap_or_default());
        }
        if version > 3 {
            row.put_u64(self.exemption.restored);
            row.put_u64(self.exemption.confirmed);
        }
        if let Some(gap) = self.restore_gap {
            row.timestamp(gap.from);
            row.timestamp(gap.until);
        }
        row
    }

    pub(crate) fn decode(uid: StreamUid, row: &Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(row);
        let version = reader.u8("row version")?;
        let mut stream = Stream {
            uid,
            name: read_name(&mut reader)?,
            account: read_account(&mut reader)?,
            created: reader.timestamp("stream created")?,
            retention: read_span(&mut reader, "retention")?,
            trim_floor: reader.timestamp("trim floor")?,
            retention_change: 0,
            local_retention: None,
            tiering_version: 0,
            exemption: Exemption::default(),
            restore_gap: None,
            delay: Duration::ZERO,
        };

        if version > 1 {
            let invalid = reader.malformed("retention change (must not be 0)");
            stream.retention_change = reader.u64("retention change")?;
            if stream.retention_change == 0 && version == 2 {
                return Err(invalid);
            }
        }
        if version > 2 {
            let invalid = reader.malformed("tiering version (must not be 0)");
            stream.tiering_version = reader.u64("tiering version")?;
            stream.local_retention = Some(read_span(&mut reader, "local retention")?).filter(|span| !span.is_zero());
            if stream.tiering_version == 0 && (version == 3 || stream.local_retention.is_some()) {
                return Err(invalid);
            }
        }
        if version > 3 {
            stream.exemption =
                Exemption { restored: reader.u64("restored tick")?, confirmed: reader.u64("confirmed tick")? };
        }
        if version > 4 {
            stream.restore_gap =
                Some(RestoreGap { from: reader.timestamp("gap start")?, until: reader.timestamp("gap end")? });
        }

        reader.end("stream row")?;
        Ok(stream)
    }

    /// The local retention, unless records expire before they would be released.
    pub fn tiered_after(&self) -> Option<Duration> {
        self.local_retention.filter(|local| *local < self.retention)
    }

    /// Records that arrived before this are not served.
    pub fn visible_from(&self, trim_clock: Timestamp) -> Timestamp {
        self.trim_floor.max(self.outlived_before(trim_clock))
    }

    /// Records that arrived before this have had their retention.
    pub(crate) fn outlived_before(&self, trim_clock: Timestamp) -> Timestamp {
        RestoreGap::skip(self.restore_gap, trim_clock.minus(self.delay), self.retention).minus(self.retention)
    }

    pub(crate) fn update_delay(&mut self, running: &RunningTime) {
        self.delay = running.delay(self.retention, self.exemption);
    }
}

pub(crate) fn write_name(out: &mut Vec<u8>, name: &StreamName) {
    out.string(name.as_str().as_bytes());
}

pub(crate) fn read_name(reader: &mut Reader<'_>) -> Result<StreamName, Malformed> {
    let invalid = reader.malformed("stream name");
    let name = reader.string("stream name")?;
    let name = std::str::from_utf8(&name).ok().and_then(|name| StreamName::new(name).ok());
    name.ok_or(invalid)
}

/// Twelve ASCII digits.
pub(crate) fn write_account(out: &mut Vec<u8>, account: AccountId) {
    out.put_slice(account.to_string().as_bytes());
}

pub(crate) fn read_account(reader: &mut Reader<'_>) -> Result<AccountId, Malformed> {
    let invalid = reader.malformed("account");
    let digits = reader.slice(12, "account")?;
    std::str::from_utf8(&digits).ok().and_then(AccountId::parse).ok_or(invalid)
}
