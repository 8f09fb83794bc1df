//! The commands that manage, write and read streams.
