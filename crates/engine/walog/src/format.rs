//! The on-disk format, as described in docs/internals/formats/storage.md#the-shared-log.

pub(crate) mod batch;
pub(crate) mod frame;
pub(crate) mod layout;
pub(crate) mod roster;
pub(crate) mod segment_header;
