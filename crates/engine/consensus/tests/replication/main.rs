//! Groups of one and of three replicas over real logs.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod cluster;
mod groups;
mod memory;
mod replicas;
mod slow_disks;
mod slow_links;
mod snapshots;
