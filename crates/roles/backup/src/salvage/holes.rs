//! Applies a survivor's log past its corrupt entries.
//!
//! A record's counter comes from the index of its entry, so later records keep theirs. Each hole becomes a gap in every
//! shard that was open, which another survivor can fill.

use anabranch_cluster::ReadablePage;
use anabranch_consensus::{Committed, Machine, MachineError, Payload, replay};
use anabranch_shard::{Command, GroupState, Malformed, ShardState, StoredChunk};
use anabranch_storage::{Contents, ShardMachine};
use anabranch_types::{Counter, ShardId, StreamUid};
use anabranch_walog::{GroupLog, Hole};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// What the holes of one replica's log have cost.
#[derive(Default)]
pub(super) struct Losses {
    holes: Vec<Hole>,
    /// In order.
    gaps: BTreeMap<(StreamUid, ShardId), Vec<Range<Counter>>>,
    /// The intact changes that were not applied.
    left_out: BTreeSet<String>,
}

impl Losses {
    /// Stops at the first hole, because each change of the catalog can depend on all earlier ones.
    pub fn replay_catalog(&mut self, log: &GroupLog, machine: &mut impl Machine) -> Result<(), MachineError> {
        if let Some(hole) = replay(log, machine, &mut |_| true)? {
            self.holes.push(hole);
            self.left_out.insert("changes of the catalog".to_owned());
        }
        Ok(())
    }

    pub fn replay_records(&mut self, log: &GroupLog, machine: &mut ShardMachine) -> Result<(), MachineError> {
        let contents = Contents::of(machine);
        while let Some(hole) = replay(log, machine, &mut |command| self.admit(command))? {
            let id = hole.id;
            self.holes.push(hole);
            if contents.is_coordination() {
                // The replica ends here, so that a survivor without the hole is newer.
                self.leave_out_tables();
                break;
            }
            if contents.state(|state| state.frozen_for().is_some()) {
                // The hole may hold the end of the split, which decides whether later puts were accepted.
                self.left_out.insert("records of a group that was being split".to_owned());
                break;
            }

            contents.state(|state| self.add_gaps(state, id.index));
            machine.apply(vec![Committed { id, payload: Payload::Blank }])?;
        }
        Ok(())
    }

    /// Gives each open shard a gap for all counters that the entry at `index` could have assigned.
    fn add_gaps(&mut self, state: &GroupState, index: u64) {
        let start = Counter::new(state.generation(), index, 0);
        let end = Counter::new(state.generation(), index + 1, 0);
        for shard in state.shards().filter(|shard| shard.state == ShardState::Open) {
            let gaps = self.gaps.entry((shard.stream, shard.epoch.shard)).or_default();
            let adjacent = gaps.pop_if(|gap| gap.end == start);
            gaps.push(adjacent.map_or(start, |gap| gap.start)..end);
        }
    }

    /// Whether `command` is safe to apply, whatever the holes before it held.
    fn admit(&mut self, command: &Bytes) -> bool {
        if Command::is_put(command) || self.holes.iter().all(|hole| Command::is_put(&hole.remains)) {
            return true;
        }
        if anabranch_coordination::is_entry(command) {
            self.leave_out_tables();
            return false;
        }
        match Command::decode(0, command) {
            // Puts name a shard by the order of creation. If a hole created shards, these would get their records.
            Ok(Command::CreateShards(create)) => {
                self.left_out.insert(format!("shards of {}", create.name));
                false
            }
            // A hole may have extended a retention.
            Ok(Command::Tick(_) | Command::TickDespiteFuture(_) | Command::RunningTick(_)) => false,
            _ => true,
        }
    }

    /// A conditional write could have another outcome than the one that its client saw.
    fn leave_out_tables(&mut self) {
        self.left_out.insert("changes of tables and consumer groups".to_owned());
    }

    pub fn has_holes(&self) -> bool {
        !self.holes.is_empty()
    }

    pub fn describe(&self) -> Option<String> {
        let (first, others) = self.holes.split_first()?;
        let found = &first.finding;
        let mut text = format!("{} at byte {} of log/{}", found.reason, found.position, found.file);
        if !others.is_empty() {
            text += &format!(", and {} more entries are unreadable", others.len());
        }
        if !self.left_out.is_empty() {
            let parts: Vec<&str> = self.left_out.iter().map(String::as_str).collect();
            text += &format!(", so later {} are left out", parts.join(", "));
        }
        Some(text)
    }

    /// Ends the page that was read at `from` before the shard's next gap, or replaces it with that gap.
    pub fn mark_gap(
        &self,
        shard: (StreamUid, ShardId),
        from: Counter,
        (mut read, list): (ReadablePage, Bytes),
    ) -> Result<(ReadablePage, Bytes), Malformed> {
        let gaps = self.gaps.get(&shard).map_or(&[][..], Vec::as_slice);
        let Some(gap) = gaps.iter().find(|gap| gap.end > from) else { return Ok((read, list)) };
        let reaches_gap = read.page.next >= gap.start.min(read.page.tip);
        // The tip follows the last command, which may precede a hole.
        read.page.tip = gaps.iter().map(|gap| gap.end).fold(read.page.tip, Counter::max);

        if gap.contains(&from) {
            read.page.next = gap.end;
            return Ok((ReadablePage { is_gap: true, ..read }, Bytes::new()));
        }
        if !reaches_gap {
            return Ok((read, list));
        }

        read.page.next = gap.start;
        let mut before = Vec::new();
        for chunk in StoredChunk::read_list(&list)?.iter().filter(|chunk| chunk.last() < gap.start) {
            chunk.write(&mut before);
        }
        Ok((read, before.into()))
    }
}
