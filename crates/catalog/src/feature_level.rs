//! Feature levels. A rule applies only once every node of the cluster supports it (D15).

/// The feature level of this build: it applies every command of this level and below.
///
/// Level 1: one node. Level 2: nodes join and leave, replicas have states. Level 3: groups are made
/// as nodes join. Level 4: a stream uses no more groups than it has a use for. Level 5: shards are
/// split and merged. Level 6: the retention and the largest record of streams are changed, and streams
/// have consumers and tags. Level 7: the rest of the control plane. Level 8: the last active node stays active,
/// shards keep off groups that are lost, replicas are moved, and calls are counted whatever a wrong clock says.
pub const FEATURE_LEVEL: u16 = PLACEMENT_LEVEL;

/// The level from which nodes may join and replicas may change.
pub(crate) const MEMBERSHIP_LEVEL: u16 = 2;

/// The level from which groups may be made, and shards go to groups of full strength.
pub(crate) const GROUPS_LEVEL: u16 = 3;

/// The level from which a stream uses no more groups than it has a use for.
pub(crate) const FEW_GROUPS_LEVEL: u16 = 4;

/// The level from which shards may be split and merged.
pub(crate) const RESHARD_LEVEL: u16 = 5;

/// The level from which the retention and the largest record of streams may be changed.
pub(crate) const SETTINGS_LEVEL: u16 = 6;
/// The level from which streams may have consumers.
pub(crate) const CONSUMERS_LEVEL: u16 = 6;
/// The level from which streams have tags.
pub(crate) const TAGS_LEVEL: u16 = 6;

/// The level from which streams have modes, policies, encryption and metrics of their shards, and accounts
/// have settings.
pub(crate) const CONTROL_PLANE_LEVEL: u16 = 7;

/// The level from which the last active node stays active, shards keep off groups that have lost their
/// majority for good, and groups remember which replica is moved.
pub(crate) const PLACEMENT_LEVEL: u16 = 8;
/// The level from which a call that a wrong clock has dated ahead does not use up the days until then, and calls about
/// the retention and the largest record of streams are remembered also where they change nothing.
pub(crate) const CALLS_LEVEL: u16 = 8;
