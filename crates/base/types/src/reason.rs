//! Tells apart the errors that share a code, so that no program has to read their messages.

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// What an error is about. Its name travels beside the code and the message.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Reason {
            $($(#[$doc])* $name,)*
        }

        impl Reason {
            pub const fn name(self) -> &'static str {
                match self {
                    $(Reason::$name => stringify!($name),)*
                }
            }

            /// `None` for a name of a later release.
            pub fn parse(name: &str) -> Option<Self> {
                [$(Reason::$name),*].into_iter().find(|reason| reason.name() == name)
            }
        }
    };
}

reasons! {
    /// A stream is missing.
    Stream,
    /// A consumer group is missing, or rejects the call.
    ConsumerGroup,
    /// A table is missing.
    Table,
    /// A KCL application cannot be reset now.
    KclApplication,
    /// A queue or a channel is missing, or is in the way.
    QueueOrChannel,
    /// Only an operator may make the call.
    OperatorRequired,
    /// The port without TLS serves no such call.
    TlsRequired,
    /// A node's disk or log has no space for the write.
    DiskFull,
    /// The node does not know this call of a backup.
    UnknownCall,
    /// Another command has finished or cancelled the restore.
    RestoreEnded,
    /// The client could not assume its role.
    RoleNotAssumed,
    /// The client could not send its request for a role.
    StsUnreachable,
}

impl Reason {
    /// The header that has the name, if an error has no body for it.
    pub const HEADER: &str = "anabranch-error-reason";
}
