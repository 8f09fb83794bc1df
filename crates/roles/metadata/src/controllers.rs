//! Background tasks of the metadata service. Every node runs them; most act only on the catalog's leader.

pub(crate) mod expired_shards;
pub(crate) mod flush;
pub(crate) mod leaders;
pub(crate) mod on_demand;
pub(crate) mod outages;
pub(crate) mod placement;
pub(crate) mod reconcile;
pub(crate) mod repair;
pub(crate) mod reshard;
pub(crate) mod scrub;
pub(crate) mod splits;
pub(crate) mod token_keys;
pub(crate) mod usage;
