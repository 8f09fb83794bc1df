//! The file of the epochs. See docs/internals/formats.md for its layout.
//!
//! It holds two copies, which are overwritten in place and one after the other. A write therefore needs no free space,
//! and either copy alone has every epoch that was announced.

use super::{EPOCHS_FILE, EpochError};
use anabranch_runtime::fs::{File, Fs};
use anabranch_types::{Incarnation, NodeId};
use bytes::{Buf, BufMut};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(super) const VERSION: u8 = 1;
pub(super) const COPY_BYTES: usize = 8 << 10;
const CHECKSUM_BYTES: usize = 4;
const HEADER_BYTES: usize = CHECKSUM_BYTES + 1 + 16 + 8 + 8 + 2;
const PEER_BYTES: usize = 3 * 8;
/// Further peers get no epochs.
pub(super) const PEERS_MAX: usize = (COPY_BYTES - HEADER_BYTES) / PEER_BYTES;

/// The epochs between this node and one peer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Pair {
    /// This node's epoch for the peer.
    pub own: u64,
    /// The highest epoch that the peer has announced.
    pub remembered: u64,
}

/// The contents of the file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Table {
    /// The peer that showed that this directory was restored.
    pub objector: Option<NodeId>,
    /// The lowest node id that this directory has not heard of.
    pub next_node: u64,
    pub peers: BTreeMap<NodeId, Pair>,
}

impl Table {
    /// This node's epoch for `peer`. `None` for a removed node, which may remember an epoch that is no longer stored.
    pub fn own_epoch(&self, peer: NodeId) -> Option<u64> {
        self.peers.get(&peer).map(|pair| pair.own).or((peer.0 >= self.next_node).then_some(0))
    }

    fn encode(&self, incarnation: Incarnation) -> Vec<u8> {
        let mut copy = vec![0u8; CHECKSUM_BYTES];
        copy.put_u8(VERSION);
        copy.put_u128(incarnation.0);
        copy.put_u64(self.objector.map_or(0, |peer| peer.0));
        copy.put_u64(self.next_node);
        copy.put_u16(self.peers.len() as u16);
        for (peer, pair) in &self.peers {
            copy.put_u64(peer.0);
            copy.put_u64(pair.own);
            copy.put_u64(pair.remembered);
        }
        copy.resize(COPY_BYTES, 0);
        let checksum = crc_fast::crc32_iscsi(&copy[CHECKSUM_BYTES..]);
        copy[..CHECKSUM_BYTES].copy_from_slice(&checksum.to_be_bytes());
        copy
    }

    /// Returns `None` if the copy is corrupt, or is left over from an earlier identity of the directory.
    ///
    /// # Errors
    /// The version of a newer format.
    fn decode(copy: &[u8; COPY_BYTES], incarnation: Incarnation) -> Result<Option<Table>, u8> {
        let mut rest = copy.as_slice();
        let checksum = rest.get_u32();
        if checksum != crc_fast::crc32_iscsi(rest) {
            return Ok(None);
        }
        let version = rest.get_u8();
        if version != VERSION {
            return Err(version);
        }
        if rest.get_u128() != incarnation.0 {
            return Ok(None);
        }

        let objector = NonZeroU64::new(rest.get_u64()).map(|peer| NodeId(peer.get()));
        let mut table = Table { objector, next_node: rest.get_u64(), peers: BTreeMap::new() };
        for _ in 0..usize::from(rest.get_u16()).min(PEERS_MAX) {
            let peer = NodeId(rest.get_u64());
            let own = rest.get_u64();
            let remembered = rest.get_u64();
            table.peers.insert(peer, Pair { own, remembered });
        }
        Ok(Some(table))
    }
}

/// The file of one data directory. The first write creates it.
pub(super) struct EpochFile {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    incarnation: Incarnation,
    /// The open file, once its directory entry is durable.
    file: Option<Arc<dyn File>>,
    /// The copy to overwrite next, 0 or 1. If only one copy is valid, it is the other.
    next_copy: usize,
}

impl EpochFile {
    /// Reads the first valid copy. Without one, the table is empty: a crash may have interrupted the first write.
    pub fn read(fs: Arc<dyn Fs>, dir: &Path, incarnation: Incarnation) -> Result<(Self, Table), EpochError> {
        let path = dir.join(EPOCHS_FILE);
        let copies = read_copies(&*fs, &path).map_err(|source| EpochError::Io { path: path.clone(), source })?;
        let file = EpochFile { fs, dir: dir.to_owned(), incarnation, file: None, next_copy: 0 };
        for (index, copy) in copies.iter().enumerate() {
            match Table::decode(copy, incarnation) {
                Ok(Some(table)) => return Ok((EpochFile { next_copy: 1 - index, ..file }, table)),
                Ok(None) => {}
                Err(found) => return Err(EpochError::NewerFormat { path, found }),
            }
        }
        Ok((file, Table::default()))
    }

    /// Writes and syncs both copies.
    pub fn write(&mut self, table: &Table) -> io::Result<()> {
        let file = self.open()?;
        let copy = table.encode(self.incarnation);
        for _ in 0..2 {
            file.write_at((self.next_copy * COPY_BYTES) as u64, &copy)?;
            file.sync_data()?;
            self.next_copy = 1 - self.next_copy;
        }
        Ok(())
    }

    fn open(&mut self) -> io::Result<Arc<dyn File>> {
        if let Some(file) = &self.file {
            return Ok(Arc::clone(file));
        }
        let path = self.dir.join(EPOCHS_FILE);
        let file = match self.fs.open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => self.fs.create(&path)?,
            opened => opened?,
        };
        // The process that created the file may have crashed before this sync.
        self.fs.sync_dir(&self.dir)?;
        self.file = Some(Arc::clone(&file));
        Ok(file)
    }
}

/// Reads the copies that the file is long enough to hold.
fn read_copies(fs: &dyn Fs, path: &Path) -> io::Result<Vec<[u8; COPY_BYTES]>> {
    let file = match fs.open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        opened => opened?,
    };
    let count = (file.byte_len()? / COPY_BYTES as u64).min(2);
    let mut copies = vec![[0; COPY_BYTES]; count as usize];
    for (index, copy) in copies.iter_mut().enumerate() {
        file.read_at((index * COPY_BYTES) as u64, copy)?;
    }
    Ok(copies)
}
