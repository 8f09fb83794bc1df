//! Writes a MANIFEST that puts every file into level 0, where files may overlap.
//!
//! It uses only old record types, which every RocksDB must read. Sources: RocksDB, `db/version_edit.h` and
//! `db/log_format.h`.

use std::path::Path;
use std::{fs, io};

use super::table::Table;

const NAME: &str = "MANIFEST-000001";
const BLOCK_BYTES: usize = 32 << 10;
/// Every record is padded to this size, so that none crosses a block.
const RECORD_BYTES: usize = BLOCK_BYTES / 256;
const HEADER_BYTES: usize = 7;
const FULL_RECORD: u8 = 1;
const CHECKSUM_MASK: u32 = 0xa282_ead8;

const LOG_NUMBER: u64 = 2;
const NEXT_FILE_NUMBER: u64 = 3;
const LAST_SEQUENCE: u64 = 4;
const NEW_FILE: u64 = 100;
const COLUMN_FAMILY: u64 = 200;
const ADD_COLUMN_FAMILY: u64 = 201;
const LAST_COLUMN_FAMILY: u64 = 203;
/// An unassigned tag with the bit that lets readers skip it.
const PADDING: u64 = (1 << 14) - 1;

/// Above every key. A file's real bounds would need reads of its blocks, which may be corrupt.
const KEYS_END: &[u8] = &[0xff; 32];
const VALUE_TYPE: u64 = 1;

/// Lists those of `tables` that belong to `families`. The first of those must be RocksDB's default column family.
pub(super) fn write(dir: &Path, families: &[String], tables: &[Table]) -> io::Result<()> {
    let mut records = Vec::new();
    for (id, name) in (0..).zip(families) {
        if id > 0 {
            records.extend(Edit::of(&[COLUMN_FAMILY, id, ADD_COLUMN_FAMILY]).bytes(name.as_bytes()).record());
        }
        for table in tables.iter().filter(|table| table.family == *name) {
            let bound = |key: &[u8]| [key, &((table.sequence << 8) | VALUE_TYPE).to_le_bytes()].concat();
            let file = Edit::of(&[COLUMN_FAMILY, id, NEW_FILE, 0, table.number, table.bytes]);
            records.extend(file.bytes(&bound(&[])).bytes(&bound(KEYS_END)).numbers(&[table.sequence; 2]).record());
        }
    }

    let next_file = tables.iter().map(|table| table.number).max().unwrap_or(1) + 1;
    let sequence = tables.iter().map(|table| table.sequence).max().unwrap_or(0);
    let counters = Edit::of(&[LOG_NUMBER, 0, NEXT_FILE_NUMBER, next_file, LAST_SEQUENCE, sequence]);
    records.extend(counters.numbers(&[LAST_COLUMN_FAMILY, families.len() as u64]).record());

    fs::write(dir.join(NAME), records)?;
    fs::write(dir.join("CURRENT"), format!("{NAME}\n"))
}

/// Tags, each followed by its values.
struct Edit(Vec<u8>);

impl Edit {
    fn of(numbers: &[u64]) -> Self {
        Edit(Vec::new()).numbers(numbers)
    }

    fn numbers(mut self, numbers: &[u64]) -> Self {
        for mut rest in numbers.iter().copied() {
            while rest >= 0x80 {
                self.0.push(rest.to_le_bytes()[0] | 0x80);
                rest >>= 7;
            }
            self.0.push(rest.to_le_bytes()[0]);
        }
        self
    }

    fn bytes(self, bytes: &[u8]) -> Self {
        let mut edit = self.numbers(&[bytes.len() as u64]);
        edit.0.extend_from_slice(bytes);
        edit
    }

    fn record(self) -> Vec<u8> {
        let edit = self.numbers(&[PADDING]);
        let padding = vec![0; RECORD_BYTES - HEADER_BYTES - edit.0.len() - 1];
        let body = [&[FULL_RECORD], &edit.bytes(&padding).0[..]].concat();
        let checksum = crc_fast::crc32_iscsi(&body).rotate_right(15).wrapping_add(CHECKSUM_MASK);
        [&checksum.to_le_bytes(), &(RECORD_BYTES - HEADER_BYTES).to_le_bytes()[..2], &body].concat()
    }
}
