//! The column families that the database has.
//!
//! The binding locks its own list while it creates or removes one, which takes several syncs. Reads use this list instead.

use std::collections::BTreeMap;

use super::held::Column;
use super::series::FlushedEnds;
use super::{Handle, RocksStore};

pub(super) type Families = BTreeMap<Column, OpenFamily>;

pub(super) struct OpenFamily {
    /// Valid only as long as the store.
    handle: Handle<'static>,
    pub(super) ends: FlushedEnds,
}

impl OpenFamily {
    pub(super) fn handle<'a>(&self, _owner: &'a RocksStore) -> Handle<'a> {
        self.handle.clone()
    }
}

impl RocksStore {
    /// Lists a column family that was just opened or created.
    #[allow(unsafe_code, reason = "a handle borrows the database, and the store owns both")]
    pub(super) fn add_family(&self, column: Column) {
        let handle = self.db.cf_handle(&column.name()).expect("it was just opened or created");
        // SAFETY: the handle points to RocksDB's heap. `state` is dropped before `db`, and each clone borrows the store.
        let handle = unsafe { std::mem::transmute::<Handle<'_>, Handle<'static>>(handle) };
        self.state.lock().families.insert(column, OpenFamily { handle, ends: FlushedEnds::default() });
    }

    /// `None` before the first flush of a bucket, and after its removal.
    pub(super) fn find_handle(&self, column: Column) -> Option<Handle<'_>> {
        self.state.lock().families.get(&column).map(|family| family.handle(self))
    }
}
