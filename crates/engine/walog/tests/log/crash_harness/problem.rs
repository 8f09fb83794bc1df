//! The failures that a seed can report.

/// The kinds of violation. A planted bug must show up as a kind that it can cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A group lacks acknowledged data or holds data that was never submitted.
    Lost,
    /// A read failed or returned wrong data.
    Misread,
    /// A group was quarantined although no corruption affected it.
    FalseAlarm,
    /// Corruption was not detected.
    Unnoticed,
    /// The log failed to open or stopped without a simulated fault.
    Unexplained,
    /// An assertion failed.
    Panicked,
    /// The seed exercised too little.
    TooLittleCoverage,
}

#[derive(Debug, Clone)]
pub struct Problem {
    pub kind: Kind,
    pub what: String,
}

impl Problem {
    pub fn new(kind: Kind, what: impl Into<String>) -> Self {
        Self { kind, what: what.into() }
    }

    /// Adds context to the message.
    pub fn at(self, place: impl std::fmt::Display) -> Self {
        Self { what: format!("{place}: {}", self.what), ..self }
    }
}

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}: {}", self.kind, self.what)
    }
}
