//! Item writes. Each is planned against the unchanged state first, so that a failure changes nothing.

use std::collections::BTreeSet;

use anabranch_types::Timestamp;
use md5::{Digest, Md5};

use super::Tables;
use crate::command::{Command, ReturnValues, Write, WriteAction};
use crate::encoded::EncodedItem;
use crate::limits::{
    CHEAP_COMMAND_WORK_BYTES, MAX_ITEM_BYTES, MAX_OPERATION_BYTES, MAX_TOKENS, MAX_TOKENS_BEFORE_MEMORY_LIMITS,
    MAX_VALUE_DEPTH, PAGE_BYTES,
};
use crate::path::project;
use crate::response::{Response, TableError, invalid, invalid_parameter};
use crate::row::{self, RowChange};
use crate::table::{Derived, Footprint, Replacement, Table};
use crate::update::{self, UpdateAction};
use crate::value::{Item, item_size, item_weight};
use crate::work::{Work, too_heavy};

impl Tables {
    /// The work that `command` needs now, unless it exceeds [`CHEAP_COMMAND_WORK_BYTES`]. The check itself is always cheap.
    pub fn cheap_work(&self, command: &Command) -> Option<usize> {
        let work = Work::probe(CHEAP_COMMAND_WORK_BYTES);
        if !work.spend(|| command.weight()) {
            return None;
        }
        // Only the count matters here. The apply reports the errors.
        match command {
            Command::ChangeTable(name, _) | Command::DeleteTable(name) => {
                drop(self.table(name).and_then(|table| Derived::charge_of(&table.definition, &table.items, &work)));
            }
            _ => drop(self.plan_all(command.writes(), &work, "")),
        }
        (!work.is_half_used()).then(|| work.used_bytes())
    }

    /// The table and the encoded key of each item that `command` names, or `None` for one that is invalid now.
    pub fn targets(&self, command: &Command) -> Vec<Option<(String, Vec<u8>)>> {
        let target =
            |write: &Write| Some((write.table.clone(), self.table(&write.table).ok()?.target(&write.action).ok()?));
        command.writes().iter().map(target).collect()
    }

    pub(super) fn write(
        &mut self,
        write: &Write,
        returned: ReturnValues,
        work: &Work,
        changes: &mut Vec<RowChange>,
    ) -> Result<Response, TableError> {
        let table = self.table(&write.table)?;
        let (replacement, attributes) = table.plan(write, table.target(&write.action)?, returned, work)?;
        self.commit_all(Vec::from_iter(replacement.map(|replacement| (write, replacement))), work, changes)?;
        Ok(Response::Item(attributes))
    }

    pub(super) fn batch_write(
        &mut self,
        writes: &[Write],
        work: &Work,
        changes: &mut Vec<RowChange>,
    ) -> Result<Response, TableError> {
        let (planned, errors) = self.plan_all(writes, work, "Provided list of item keys contains duplicates")?;
        if let Some(error) = errors.into_iter().flatten().next() {
            return Err(error);
        }
        self.commit_all(planned, work, changes)?;
        Ok(Response::Done)
    }

    pub(super) fn transact_write(
        &mut self,
        writes: &[Write],
        token: Option<String>,
        now: Timestamp,
        work: &Work,
        changes: &mut Vec<RowChange>,
    ) -> Result<Response, TableError> {
        let digest = Md5::digest(row::encode(&writes)).into();
        if let Some(earlier) = token.as_ref().and_then(|token| self.tokens.get(token, now)) {
            return if earlier == digest { Ok(Response::Done) } else { Err(TableError::TokenMismatch) };
        }
        let (planned, errors) =
            self.plan_all(writes, work, "Transaction request cannot include multiple operations on one item")?;
        if errors.iter().any(Option::is_some) {
            return Err(TableError::TransactionCanceled(errors));
        }
        self.commit_all(planned, work, changes)?;
        if let Some(token) = token {
            let tokens_max = if work.limits_memory { MAX_TOKENS } else { MAX_TOKENS_BEFORE_MEMORY_LIMITS };
            self.tokens.record(token, digest, now, tokens_max, changes);
        }
        Ok(Response::Done)
    }

    /// Plans writes to distinct items. Returns the replacements, and for each write its error.
    fn plan_all<'a>(
        &self,
        writes: &'a [Write],
        work: &Work,
        duplicate_message: &str,
    ) -> Result<(Planned<'a>, Vec<Option<TableError>>), TableError> {
        let mut planned = Vec::new();
        let mut errors = Vec::new();
        let mut targets = BTreeSet::new();
        let mut written_bytes = 0;
        let mut returned_bytes = 0;
        for write in writes {
            let table = self.table(&write.table)?;
            let key = table.target(&write.action)?;
            if !targets.insert((&write.table, key.clone())) {
                return Err(invalid!("{duplicate_message}"));
            }
            let stored_bytes = table.items.get(&key).map_or(0, |stored| stored.len());
            errors.push(match table.plan(write, key, ReturnValues::None, work) {
                Ok((replacement, _)) => {
                    written_bytes += replacement.iter().flat_map(|r| &r.new).map(|(new, _)| new.len()).sum::<usize>();
                    planned.extend(replacement.map(|replacement| (write, replacement)));
                    None
                }
                Err(TableError::ConditionFailed(Some(old))) => {
                    let fits = returned_bytes < PAGE_BYTES;
                    returned_bytes += stored_bytes;
                    Some(TableError::ConditionFailed(fits.then_some(old)))
                }
                // The limit rejects the whole request. It is no cancellation reason of one write.
                Err(error) => work.check().map(|()| Some(error))?,
            });
            if written_bytes > MAX_OPERATION_BYTES {
                return Err(invalid!("One request can write at most {} MiB of items", MAX_OPERATION_BYTES >> 20));
            }
        }
        Ok((planned, errors))
    }

    fn commit_all(
        &mut self,
        planned: Planned<'_>,
        work: &Work,
        changes: &mut Vec<RowChange>,
    ) -> Result<(), TableError> {
        let charges = planned.iter().map(|(_, replacement)| replacement.charges());
        let (released, taken) = charges.fold((0, 0), |sum, charge| (sum.0 + charge.0, sum.1 + charge.1));
        self.check_quota(released, taken, work)?;
        for (write, replacement) in planned {
            self.commit(&write.table, replacement, changes);
        }
        Ok(())
    }
}

type Planned<'a> = Vec<(&'a Write, Replacement)>;

impl Table {
    /// Runs the checks that do not depend on the current item, and returns the encoded key.
    fn target(&self, action: &WriteAction) -> Result<Vec<u8>, TableError> {
        match action {
            WriteAction::Put(item) => {
                let key = self.definition.encode_key(&self.definition.key, item)?;
                if item_size(item) > MAX_ITEM_BYTES {
                    return Err(invalid!("Item size has exceeded the maximum allowed size"));
                }
                self.check_attributes(item, &Item::new()).map(|()| key)
            }
            WriteAction::Update(key, updates) => {
                let mut names = updates.iter().map(|update| &update.path.attribute);
                if let Some(name) = names.find(|name| self.definition.key.contains(name)) {
                    return Err(invalid_parameter!(
                        "Cannot update attribute {name}. This attribute is part of the key"
                    ));
                }
                self.definition.encode_exact_key(key)
            }
            WriteAction::Delete(key) | WriteAction::Check(key) => self.definition.encode_exact_key(key),
        }
    }

    /// Checks nesting and index keys. An unchanged value passes, because it can be older than the index.
    fn check_attributes(&self, item: &Item, old: &Item) -> Result<(), TableError> {
        if item.values().any(|value| value.depth() > MAX_VALUE_DEPTH) {
            return Err(invalid!("Nesting Levels have exceeded supported limits"));
        }
        for index in &self.definition.indexes {
            for name in index.key.names() {
                if let Some(value) = item.get(name).filter(|value| old.get(name) != Some(value)) {
                    let checked = self.definition.check_key_value(&index.key, name, value);
                    checked.map_err(|error| invalid!("{error} IndexName: {}", index.name))?;
                }
            }
        }
        Ok(())
    }

    /// Evaluates a write. Returns the replacement, if anything changes, and the attributes for the response.
    fn plan(
        &self,
        write: &Write,
        key: Vec<u8>,
        returned: ReturnValues,
        work: &Work,
    ) -> Result<(Option<Replacement>, Option<EncodedItem>), TableError> {
        let (old, old_footprint) = self.current(&key, work)?.unzip();
        if let Some(condition) = &write.condition
            && !condition.matches(old.as_ref().unwrap_or(&Item::new()), work)?
        {
            return Err(TableError::ConditionFailed(
                old.filter(|_| write.return_old_on_failure).as_ref().map(EncodedItem::new),
            ));
        }
        let weight_max = work.item_weight_max(old.as_ref());
        let (new, updates) = match &write.action {
            WriteAction::Put(item) => (Some(item.clone()), [].as_slice()),
            WriteAction::Update(key, updates) => {
                let base = old.as_ref().unwrap_or(key);
                let item = update::apply(base, updates, weight_max, work)?;
                if item_size(&item) > MAX_ITEM_BYTES {
                    return Err(update::too_large());
                }
                self.check_attributes(&item, base)?;
                let exists = old.is_some() || updates.is_empty() || !updates.iter().all(|update| update.only_removes());
                (exists.then_some(item), updates.as_slice())
            }
            WriteAction::Delete(_) => (None, [].as_slice()),
            WriteAction::Check(_) => return Ok((None, None)),
        };
        if new.as_ref().is_some_and(|item| item_weight(item) > weight_max) {
            return Err(too_heavy());
        }
        let replacement = (old != new).then(|| {
            let new = new.as_ref().map(|item| {
                let stored = row::encode(item);
                let footprint = Footprint::new(&self.definition, &key, item, stored.len());
                (stored, footprint)
            });
            Replacement { key, old: old_footprint, new }
        });
        let attributes = match returned {
            ReturnValues::None => None,
            ReturnValues::AllOld => old,
            ReturnValues::AllNew => new,
            ReturnValues::UpdatedOld => old.map(|old| project(&old, updates.iter().map(|update| &update.path))),
            ReturnValues::UpdatedNew => {
                let kept = updates.iter().filter(|update| update.action != UpdateAction::Remove);
                new.map(|new| project(&new, kept.map(|update| &update.path)))
            }
        };
        Ok((replacement, attributes.filter(|attributes| !attributes.is_empty()).as_ref().map(EncodedItem::new)))
    }
}
