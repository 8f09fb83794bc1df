//! Records the groups that have lost their majority, and moves unused shards out of them.

use crate::commands::checks::{Gated, NoGroup};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::placement::place_stream;
use crate::recorded::Recorded;
use crate::stream::StreamMap;
use crate::stream::reshard::Round;
use crate::stream::shard::Shard;
use anabranch_types::GroupId;
use std::collections::BTreeSet;

command! {
    /// Proposed by the outage controller. New shards avoid these groups. The shards of a stream that is being created,
    /// and the children of a round that is being prepared, move to other groups. Idempotent.
    pub struct SetUnavailableGroups -> Result<Recorded, SetUnavailableGroupsError> {
        /// All unavailable groups. They replace the recorded ones.
        pub groups: BTreeSet<GroupId>,
    }
}

command_errors! {
    SetUnavailableGroupsError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        /// The metadata group cannot be unavailable.
        3 => NoGroup,
    }
}

impl Gated for SetUnavailableGroups {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SetUnavailableGroupsError> {
        let map = &edit.catalog().map;
        if let Some(&group) = self.groups.iter().find(|id| **id == GroupId::METADATA || map.group(**id).is_none()) {
            return Err(NoGroup { group }.into());
        }
        if self.groups != *map.unavailable_groups() {
            edit.put_unavailable_groups(self.groups);
        }
        let map = edit.catalog().shard_map();
        for stream in map.changing_streams().filter(|stream| map.is_stranded(stream)) {
            relocate(edit, stream);
        }
        Ok(edit.recorded())
    }
}

fn relocate(edit: &mut Edit<'_>, stream: &StreamMap) {
    let catalog = edit.catalog();
    let mut shards = stream.movable_shards().to_vec();
    let stranded: Vec<&mut Shard> = shards.iter_mut().filter(|shard| !catalog.map.is_available(shard.group)).collect();
    let count = u32::try_from(stranded.len()).expect("shard ids have 31 bits");
    let targets = place_stream(catalog, count, stream.stream.retention, stream.stream.limits);

    // The old groups may have created the shards before they lost their majority.
    let mut left = BTreeSet::new();
    for (shard, target) in stranded.into_iter().zip(targets) {
        left.insert(std::mem::replace(&mut shard.group, target));
    }

    let moved = match stream.round() {
        // The new id rejects a `SealParents` from a controller that has created the children in their old groups.
        Some(round) => stream.with_round(Some(Round { id: edit.next_version(), children: shards, ..**round })),
        None => stream.with_shards(shards),
    };
    edit.replace_stream(stream, moved);
    edit.change_pending_drop(stream.stream.uid, |groups| groups.extend(left));
}
