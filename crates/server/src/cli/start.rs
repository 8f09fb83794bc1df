//! How `anabranch server` is told what an empty directory is to do: by an option or by its variable.

use crate::config::{ClusterStart, HostPort};
use clap::builder::BoolishValueParser;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, Error, FromArgMatches};

/// What an empty directory does in the place of what the configuration file says.
#[derive(Debug, Clone)]
pub struct StartArgs {
    /// None where nobody has said it.
    pub start: Option<ClusterStart>,
}

/// The options, as they are written.
#[derive(Debug, Args)]
struct RawStartArgs {
    /// Make a new cluster where the directory is empty; the file's list and join do not count then.
    #[arg(long, env = "ANABRANCH_BOOTSTRAP", value_parser = BoolishValueParser::new())]
    bootstrap: bool,
    /// Join the cluster of this node, at its peer_listen, in the place of what the file says; may be
    /// given often.
    #[arg(long, env = "ANABRANCH_JOIN", value_name = "HOST:PORT", value_delimiter = ',')]
    join: Vec<HostPort>,
}

impl Args for StartArgs {
    fn augment_args(command: Command) -> Command {
        RawStartArgs::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        RawStartArgs::augment_args_for_update(command)
    }
}

impl FromArgMatches for StartArgs {
    /// Where both are asked for, an option wins over a variable. A rule of clap's own would take a variable that says
    /// no for one that asks.
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let RawStartArgs { bootstrap, join } = RawStartArgs::from_arg_matches(matches)?;
        let is_option = |name: &str| matches.value_source(name) == Some(ValueSource::CommandLine);
        let joins = match (bootstrap, !join.is_empty()) {
            (true, true) if is_option("bootstrap") == is_option("join") => {
                return Err(Error::raw(ErrorKind::ArgumentConflict, "--join cannot be used with --bootstrap"));
            }
            (true, true) => is_option("join"),
            (_, joins) => joins,
        };
        let start = if joins { Some(ClusterStart::Join(join)) } else { bootstrap.then_some(ClusterStart::Bootstrap) };
        Ok(StartArgs { start })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = StartArgs::from_arg_matches(matches)?;
        Ok(())
    }
}
