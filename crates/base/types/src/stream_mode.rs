//! The capacity mode of a stream.

/// Source: AWS API model, shape StreamMode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum StreamMode {
    /// The owner sets the shard count.
    #[default]
    Provisioned,
    /// The service adjusts the shard count to the traffic.
    OnDemand,
}

impl StreamMode {
    pub const ALL: [StreamMode; 2] = [StreamMode::Provisioned, StreamMode::OnDemand];

    /// The name used in the protocol.
    pub const fn as_str(self) -> &'static str {
        match self {
            StreamMode::Provisioned => "PROVISIONED",
            StreamMode::OnDemand => "ON_DEMAND",
        }
    }

    /// Parses the name used in the protocol.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mode| mode.as_str() == text)
    }
}
