//! Tests of the service trait over an in-memory catalog and fake storage.

mod accounts;
mod authorization;
mod clocks;
mod consumers;
mod encryption;
mod failed_reads;
mod fan_out;
mod group_splits;
mod idempotence;
mod leader;
mod merging;
mod monitoring;
mod on_demand;
mod paging;
mod policies;
mod rebalance;
mod record_size;
mod resharding;
mod retention;
mod scaling;
mod sequence_numbers;
mod statuses;
mod subscriptions;
mod tags;
mod tokens;
mod world;
