//! The macros that declare a command, its output and its errors, each with its encoding.
//!
//! Fields are stored in the order of their declaration. Never reorder, add or remove a field of a released type.

/// Declares a command, as `pub struct Name -> Result<Output, Error> { fields }`.
///
/// The struct is [`encoded!`]. Its kind is the row of the same name in the table of commands.
macro_rules! command {
    ($(#[$about:meta])* pub struct $type:ident -> Result<$output:ty, $error:ty> $fields:tt) => {
        crate::commands::declare::encoded! { $(#[$about])* pub struct $type $fields }

        impl crate::command::Command for $type {
            const KIND: crate::commands::CommandKind = crate::commands::CommandKind::$type;
            type Output = $output;
            type Error = $error;
        }
    };
}
pub(crate) use command;

/// Declares a struct or an enum, and derives its encoding, `Debug`, `Clone` and `Eq`.
///
/// Each variant of an enum starts with its stored tag, as in `2 => Closed { shard: ShardId }`.
macro_rules! encoded {
    ($(#[$about:meta])* pub struct $type:ident {
        $($(#[$field_doc:meta])* pub $field:ident: $field_type:ty,)+
    }) => {
        #[derive(Debug, Clone, PartialEq, Eq)]
        $(#[$about])*
        pub struct $type {
            $($(#[$field_doc])* pub $field: $field_type,)+
        }

        crate::codec::fields!($type { $($field),+ });
    };

    ($(#[$about:meta])* pub enum $type:ident {
        $($(#[$variant_doc:meta])* $tag:literal => $variant:ident $({
            $($(#[$field_doc:meta])* $field:ident: $field_type:ty),+ $(,)?
        })?,)+
    }) => {
        #[derive(Debug, Clone, PartialEq, Eq)]
        $(#[$about])*
        pub enum $type {
            $($(#[$variant_doc])* $variant $({ $($(#[$field_doc])* $field: $field_type,)+ })?,)+
        }

        crate::codec::variants!($type { $($tag => $variant { $($($field),+)? }),+ });
    };
}
pub(crate) use encoded;

/// Declares a command's error enum, with its messages and its encoding.
///
/// A bare name such as `3 => NoStream` selects a shared variant. Its arm below gives the fields and the message, and a
/// doc comment on the name is appended to the arm's. If the arm starts with a struct from `checks`, `?` converts that
/// struct to the variant. Other variants are written out in full.
macro_rules! command_errors {
    ($(#[$doc:meta])* $type:ident { 1 => NotBootstrapped, $($variants:tt)* }) => {
        command_errors! { @next [$(#[$doc])* $type] [] $($variants)* }
    };

    (@next $head:tt [$($done:tt)*] $(#[$more:meta])* $tag:literal => FeatureLevel, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* { BelowLevel
            /// A node does not support the command (D15).
            $(#[$more])*
            #[error("the cluster is at feature level {cluster}, the command needs level {needed}: {}", $crate::UPGRADE_ADVICE)]
            $tag => FeatureLevel {
                cluster: u16,
                /// The lowest level that has the command.
                needed: u16,
            }
        }] $($rest)* }
    };

    (@next $head:tt [$($done:tt)*] $(#[$more:meta])* $tag:literal => NoGroup, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* { NoGroup
            /// There is no such group.
            $(#[$more])*
            #[error("there is no group {group}")]
            $tag => NoGroup {
                group: anabranch_types::GroupId,
            }
        }] $($rest)* }
    };

    (@next $head:tt [$($done:tt)*] $(#[$more:meta])* $tag:literal => NoReplica, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* { NoReplica
            /// The group has no such replica.
            $(#[$more])*
            #[error("group {group} has no replica {replica}")]
            $tag => NoReplica {
                group: anabranch_types::GroupId,
                replica: anabranch_types::ReplicaId,
            }
        }] $($rest)* }
    };

    (@next $head:tt [$($done:tt)*] $(#[$more:meta])* $tag:literal => NoNode, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* { NoNode
            /// No member has this id.
            $(#[$more])*
            #[error("node {node} is not a member")]
            $tag => NoNode {
                node: anabranch_types::NodeId,
            }
        }] $($rest)* }
    };

    (@next $head:tt [$($done:tt)*] $(#[$more:meta])* $tag:literal => Incarnation, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* { WrongIncarnation
            /// The id belongs to another data directory (D14).
            $(#[$more])*
            #[error("node {node} has incarnation {registered}")]
            $tag => Incarnation {
                node: anabranch_types::NodeId,
                /// The registered incarnation.
                registered: anabranch_types::Incarnation,
            }
        }] $($rest)* }
    };

    (@next $head:tt [$($done:tt)*] $(#[$more:meta])* $tag:literal => Changing, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* { Changing
            /// Another membership change of the group is in progress.
            $(#[$more])*
            #[error("replica {replica} is still joining or leaving")]
            $tag => Changing {
                /// The replica that is joining or leaving.
                replica: anabranch_types::ReplicaId,
            }
        }] $($rest)* }
    };

    (@next $head:tt [$($done:tt)*] $(#[$more:meta])* $tag:literal => Splitting, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* { Splitting
            /// A split of the group is pending.
            $(#[$more])*
            #[error("group {group} is being split: wait until the split has ended")]
            $tag => Splitting {
                group: anabranch_types::GroupId,
            }
        }] $($rest)* }
    };

    (@next $head:tt [$($done:tt)*] $(#[$more:meta])* $tag:literal => NoStream, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* { NoStream
            /// The stream does not exist.
            $(#[$more])*
            #[error("there is no stream {uid}")]
            $tag => NoStream {
                uid: anabranch_types::StreamUid,
            }
        }] $($rest)* }
    };
    (@next $head:tt [$($done:tt)*] $(#[$more:meta])* $tag:literal => Status, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* { WrongStatus
            /// The stream's status does not allow the command.
            $(#[$more])*
            #[error("the stream is {status:?}")]
            $tag => Status {
                status: crate::stream::StreamStatus,
            }
        }] $($rest)* }
    };
    (@next $head:tt [$($done:tt)*] $(#[$more:meta])* $tag:literal => Deleting, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* { Deleting
            /// The stream is being deleted.
            $(#[$more])*
            #[error("stream {uid} is being deleted")]
            $tag => Deleting {
                uid: anabranch_types::StreamUid,
            }
        }] $($rest)* }
    };
    (@next $head:tt [$($done:tt)*] $(#[$more:meta])* $tag:literal => NoConsumer, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* {
            /// The consumer does not exist.
            $(#[$more])*
            #[error("there is no consumer {id}")]
            $tag => NoConsumer {
                id: anabranch_types::MapVersion,
            }
        }] $($rest)* }
    };
    // Each command documents which states it rejects.
    (@next $head:tt [$($done:tt)*] $(#[$more:meta])+ $tag:literal => NodeState, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* { NotActive
            $(#[$more])+
            #[error("node {node} is {state:?}")]
            $tag => NodeState {
                node: anabranch_types::NodeId,
                /// The node's lifecycle state.
                state: crate::cluster::node::NodeState,
            }
        }] $($rest)* }
    };

    (@next $head:tt [$($done:tt)*] $(#[$more:meta])+ $tag:literal => State, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* {
            $(#[$more])+
            #[error("replica {replica} is {state:?}")]
            $tag => State {
                replica: anabranch_types::ReplicaId,
                /// Its membership state.
                state: crate::cluster::group::ReplicaState,
            }
        }] $($rest)* }
    };

    // A variant of the command's own.
    (@next $head:tt [$($done:tt)*] $(#[$own:meta])+ $tag:literal => $variant:ident $fields:tt, $($rest:tt)*) => {
        command_errors! { @next $head [$($done)* { $(#[$own])+ $tag => $variant $fields }] $($rest)* }
    };

    // All variants are expanded. Emit the enum, its encoding and the conversions.
    (@next [$(#[$doc:meta])* $type:ident] [$({
        $($failure:ident)? $(#[$about:meta])+ $tag:literal => $variant:ident {
            $($(#[$field_doc:meta])* $field:ident: $field_type:ty,)+
        }
    })+]) => {
        crate::commands::declare::encoded! {
            $(#[$doc])*
            #[derive(thiserror::Error)]
            pub enum $type {
                /// There is no cluster yet.
                #[error("the cluster is not bootstrapped")]
                1 => NotBootstrapped,
                $($(#[$about])+ $tag => $variant { $($(#[$field_doc])* $field: $field_type,)+ },)+
            }
        }

        impl From<crate::commands::checks::NotBootstrapped> for $type {
            fn from(_: crate::commands::checks::NotBootstrapped) -> Self {
                $type::NotBootstrapped
            }
        }

        $(command_errors! { @from [$($failure)?] $type $variant $($field)+ })+
    };

    (@from [] $($own:ident)+) => {};
    (@from [$failure:ident] $type:ident $variant:ident $($field:ident)+) => {
        impl From<crate::commands::checks::$failure> for $type {
            fn from(failure: crate::commands::checks::$failure) -> Self {
                $type::$variant { $($field: failure.$field),+ }
            }
        }
    };
}
pub(crate) use command_errors;
