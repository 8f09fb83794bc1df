//! The cap on a stream's stored bytes.

use std::fmt;
use std::num::NonZeroU64;

/// The most bytes that one copy of a stream may hold, before compression.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StreamCap {
    /// The cap of the nodes' configuration, if they have one.
    #[default]
    Default,
    /// The stream's own cap.
    Custom {
        /// Puts are throttled from this size on.
        bytes: NonZeroU64,
    },
    /// No cap, even if the nodes have a default.
    Off,
}

impl StreamCap {
    /// The cap in force on a node with this `default`.
    pub fn or(self, default: Option<NonZeroU64>) -> Option<NonZeroU64> {
        match self {
            StreamCap::Default => default,
            StreamCap::Custom { bytes } => Some(bytes),
            StreamCap::Off => None,
        }
    }
}

impl fmt::Display for StreamCap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StreamCap::Default => f.write_str("default"),
            StreamCap::Custom { bytes } => write!(f, "{bytes} bytes"),
            StreamCap::Off => f.write_str("off"),
        }
    }
}
