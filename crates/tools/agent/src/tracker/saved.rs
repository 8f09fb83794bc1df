//! The stored state of a file (docs/internals/formats/tools.md#the-agent). Version 1 lacks the fields that have a
//! default.
//!
//! The cluster drops a record whose writer and number it knows, whatever its content. A record is therefore sent under
//! a writer only after a saved checkpoint fixes its content (`known`) and its end (`cuts`).

use crate::content::{FileId, Fingerprint};
use crate::splitter::{Cursor, End};
use anabranch_runtime::{OsRandom, Random};
use serde::{Deserialize, Serialize};

/// A cursor, and the fingerprint of the bytes before it. That fingerprint distinguishes files with equal headers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub cursor: Cursor,
    pub tail: Fingerprint,
    /// Whether a CR ends a line in this file.
    #[serde(default)]
    pub cr_line_ends: bool,
    /// Whether the last record was sent without its line end.
    #[serde(default)]
    pub unterminated: bool,
}

/// An offset, and the fingerprint of the bytes before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub offset: u64,
    pub tail: Fingerprint,
}

/// A size at which a pause, and not the content, ended a record. A resend must end the record there too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cut {
    pub offset: u64,
    pub end: End,
}

/// The writer of the records whose last byte is at or after `from`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub from: u64,
    pub writer: u128,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileCheckpoint {
    pub name: String,
    /// The name under which the file was written.
    pub first_name: String,
    pub id: FileId,
    #[serde(default)]
    pub directory: Option<FileId>,
    /// The fingerprint of the first bytes. It grows with the file.
    pub head: Fingerprint,
    pub gzip_trailer: Option<Fingerprint>,
    /// The last known size on disk.
    pub size: u64,
    /// Its modification time at the last scan that found it live. Later generations are not older.
    #[serde(default)]
    pub modified: Option<i64>,
    /// Whether it had so little content at that scan that it can look the same after a truncation.
    #[serde(default)]
    pub almost_empty: bool,
    pub rotated: bool,
    /// The cluster has acknowledged every record before this position.
    pub acknowledged: Position,
    /// The end of the last line that was seen. It is never before the read position of a plain file.
    #[serde(default)]
    pub known: Mark,
    /// The cuts after the acknowledged position, in order.
    #[serde(default)]
    pub cuts: Vec<Cut>,
    /// In order. A tracked file has at least one.
    #[serde(default)]
    pub writers: Vec<Span>,
    /// The checksum of the flow's options that the writers apply to.
    #[serde(default)]
    pub options: u32,
}

impl FileCheckpoint {
    /// The offset up to which a restart can verify the content. The trailer of a gzip file covers all of it.
    pub(super) fn verifiable(&self) -> u64 {
        if self.gzip_trailer.is_some() { u64::MAX } else { self.known.offset }
    }

    /// Keeps the writers only for content that may have been sent. The copies of a cloned disk then share no writer
    /// for their new lines.
    pub(super) fn resume(&mut self, options: u32) {
        let from = self.verifiable();
        if self.writers.is_empty() || self.options != options {
            self.options = options;
            self.renew_writer();
        } else if from < u64::MAX {
            self.writers.retain(|span| span.from < from);
            self.writers.push(Span { from, writer: OsRandom.u128() });
        }
    }

    /// Unacknowledged records may now be stored twice, but no new record can be taken for a resend.
    pub(super) fn renew_writer(&mut self) {
        self.writers = vec![Span { from: 0, writer: OsRandom.u128() }];
        self.cuts = Vec::new();
    }

    pub(super) fn writer_of(&self, number: u64) -> u128 {
        self.writers[self.writers.partition_point(|span| span.from <= number).saturating_sub(1)].writer
    }

    pub(super) fn acknowledge(&mut self, position: Position) {
        let offset = position.cursor.offset;
        self.acknowledged = position;
        self.cuts.retain(|cut| cut.offset > offset);
        let passed = self.writers.partition_point(|span| span.from <= offset).saturating_sub(1);
        self.writers.drain(..passed);
    }
}
