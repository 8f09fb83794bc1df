//! Process-level tests: the real binary under bad input, on a full disk, under kill -9 and when idle.
#![allow(clippy::disallowed_methods, reason = "real processes need real time")]

mod attack;
mod bad_input;
mod bad_signatures;
mod disk_full;
mod idle;
mod kills;
mod small_disk;
