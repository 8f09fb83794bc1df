//! The log encoding of a command and its outcome: version, kind, fields.
//!
//! `commands` defines the commands.

use crate::codec::{DecodeError, Field, Reader};
use crate::commands::CommandKind;
use bytes::Bytes;

/// The version of every command and outcome that this build writes. A changed layout raises it. A new kind of command
/// does not, because the feature level gates it.
pub const COMMAND_VERSION: u8 = 1;

/// A log entry that this build cannot apply. The node must stop, because skipping it would make the replicas diverge
/// (D15).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnknownCommand {
    /// Written by a newer build.
    #[error("catalog command has version {found}, this build knows version {known}: upgrade this node")]
    Version {
        found: u8,
        /// [`COMMAND_VERSION`].
        known: u8,
    },
    /// A kind that this build does not know.
    #[error("catalog command of version {version} has kind {found}, this build knows kinds up to {known}")]
    Kind {
        version: u8,
        found: u8,
        /// The highest kind this build knows.
        known: u8,
    },
    /// The fields do not fit the kind.
    #[error("catalog command of version {version} and kind {kind:?} cannot be read: {reason}")]
    Malformed {
        version: u8,
        kind: CommandKind,
        /// What is wrong with the bytes.
        reason: DecodeError,
    },
    /// Fewer than the two bytes of version and kind.
    #[error("catalog command has {bytes} bytes, too few for version {known}")]
    Short {
        bytes: usize,
        /// [`COMMAND_VERSION`].
        known: u8,
    },
}

/// A replicated change of the catalog. Only this crate implements it.
pub trait Command: Field {
    /// Identifies the command in the log.
    const KIND: CommandKind;
    /// The result of a successful command.
    type Output: Field;
    /// Why the command was rejected. The catalog is then unchanged.
    type Error: Field;

    /// The command as a log entry's bytes.
    fn encode(&self) -> Bytes {
        let mut out = vec![COMMAND_VERSION, Self::KIND as u8];
        self.write(&mut out);
        out.into()
    }

    /// Decodes the result of [`crate::Catalog::apply`] for a command of this type.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are corrupt, or belong to another command or version.
    fn decode_outcome(outcome: &[u8]) -> Result<Result<Self::Output, Self::Error>, DecodeError> {
        let mut input = Reader::new(outcome);
        input.version("catalog outcome", COMMAND_VERSION)?;
        if u8::read(&mut input)? != Self::KIND as u8 {
            return Err(DecodeError::Invalid { what: "outcome of this command" });
        }
        let outcome = match u8::read(&mut input)? {
            0 => Ok(Self::Output::read(&mut input)?),
            1 => Err(Self::Error::read(&mut input)?),
            _ => return Err(DecodeError::Invalid { what: "outcome" }),
        };
        input.end()?;
        Ok(outcome)
    }
}

/// Rejects a command above `level`. A node that is started below its build's feature level uses this to behave like an
/// older build.
///
/// # Errors
/// [`UnknownCommand`]. The node must stop.
pub fn check_level(command: &[u8], level: u16) -> Result<(), UnknownCommand> {
    let (kind, _) = open(command)?;
    if kind.level() <= level {
        return Ok(());
    }
    let known = CommandKind::ALL.into_iter().filter(|kind| kind.level() <= level).map(|kind| kind as u8).max();
    Err(UnknownCommand::Kind { version: COMMAND_VERSION, found: kind as u8, known: known.unwrap_or(0) })
}

/// The kind of an encoded command.
///
/// # Errors
/// [`UnknownCommand`] if this build does not know it.
pub fn kind_of(command: &[u8]) -> Result<CommandKind, UnknownCommand> {
    open(command).map(|(kind, _)| kind)
}

/// Splits a command into its kind and its fields.
pub(crate) fn open(command: &[u8]) -> Result<(CommandKind, &[u8]), UnknownCommand> {
    let [version, kind, fields @ ..] = command else {
        return Err(UnknownCommand::Short { bytes: command.len(), known: COMMAND_VERSION });
    };
    if *version != COMMAND_VERSION {
        return Err(UnknownCommand::Version { found: *version, known: COMMAND_VERSION });
    }
    match CommandKind::from_byte(*kind) {
        Some(kind) => Ok((kind, fields)),
        None => {
            let known = CommandKind::ALL.into_iter().map(|kind| kind as u8).max();
            Err(UnknownCommand::Kind { version: *version, found: *kind, known: known.unwrap_or(0) })
        }
    }
}

pub(crate) fn decode<C: Command>(fields: &[u8]) -> Result<C, UnknownCommand> {
    let mut input = Reader::new(fields);
    let read = C::read(&mut input).and_then(|command| input.end().map(|()| command));
    read.map_err(|reason| UnknownCommand::Malformed { version: COMMAND_VERSION, kind: C::KIND, reason })
}

/// The bytes that [`Command::decode_outcome`] reads.
pub(crate) fn encode_outcome<C: Command>(outcome: &Result<C::Output, C::Error>) -> Bytes {
    let mut out = vec![COMMAND_VERSION, C::KIND as u8];
    match outcome {
        Ok(done) => {
            out.push(0);
            done.write(&mut out);
        }
        Err(error) => {
            out.push(1);
            error.write(&mut out);
        }
    }
    out.into()
}
