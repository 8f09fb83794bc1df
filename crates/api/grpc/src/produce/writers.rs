//! Derives the identity of each record from the writers and numbers that a producer sends (I13).

use super::intake::SentRecord;
use crate::errors::CallError;
use anabranch_proto::v1::ProduceBatch;
use anabranch_service::Principal;
use anabranch_types::{RecordId, WriterId};
use std::ops::RangeInclusive;

const WRITER_ID_BYTES: RangeInclusive<usize> = 16..=64;

/// The writer that `caller` names with `id`. `field` is only used in the error.
pub(super) fn writer_in(caller: &Principal, id: &[u8], field: &str) -> Result<WriterId, CallError> {
    if !WRITER_ID_BYTES.contains(&id.len()) {
        return Err(CallError::field(field, "must have 16 to 64 bytes"));
    }
    Ok(anabranch_http::writer_id(caller, &[id]))
}

/// The writer of a call.
#[derive(Clone, Copy)]
pub(super) struct CallWriter {
    pub id: WriterId,
    /// Many clients start their numbers again on each call. Such a number as an identity would drop new records.
    pub has_unique_numbers: bool,
}

/// The writers of one batch, each with its `settled_below`.
pub(super) struct Writers {
    own: Option<(CallWriter, u64)>,
    others: Vec<(WriterId, u64)>,
}

impl Writers {
    pub fn of(batch: &ProduceBatch, own: Option<CallWriter>, caller: &Principal) -> Result<Self, CallError> {
        let mut others = Vec::with_capacity(batch.writers.len());
        for (at, writer) in batch.writers.iter().enumerate() {
            let id = writer_in(caller, &writer.writer_id, "writer_id");
            others.push((id.map_err(|error| error.within(&format!("batch.writers[{at}]")))?, writer.settled_below));
        }
        Ok(Writers { own: own.map(|own| (own, batch.settled_below)), others })
    }

    /// The record's identity. `None` if the call has no writer.
    pub fn id_of(&self, record: &SentRecord) -> Result<Option<RecordId>, CallError> {
        let (writer, settled_below) = match (self.own, record.writer_index) {
            (None, None) if record.writer_number.is_none() => return Ok(None),
            (None, None) => return Err(CallError::field("writer_number", "needs open.writer_id")),
            (None, Some(_)) => return Err(CallError::field("writer_index", "needs open.writer_id")),
            (Some((own, settled_below)), None) => (own.id, settled_below),
            (Some(_), Some(index)) => *(self.others.get(index as usize))
                .ok_or_else(|| CallError::field("writer_index", "must be an index of batch.writers"))?,
        };
        let default = self.own.filter(|(own, _)| own.has_unique_numbers).map(|_| record.number);
        let number = (record.writer_number.or(default))
            .ok_or_else(|| CallError::field("writer_number", "is required with open.writer_id"))?;
        Ok(Some(RecordId { writer, number, settled_below }))
    }
}
