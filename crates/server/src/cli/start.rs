//! The `--bootstrap` and `--join` options of `anabranch server`.

use crate::config::{ClusterStart, HostPort};
use clap::builder::BoolishValueParser;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, Error, FromArgMatches};

/// Overrides the configuration file's `bootstrap`, `join` and `nodes`.
#[derive(Debug, Clone)]
pub struct StartArgs {
    /// `None` if neither option is set.
    pub start: Option<ClusterStart>,
}

/// The options before conflicts between them are resolved.
#[derive(Debug, Args)]
struct RawStartArgs {
    /// Create a new cluster if the data directory is empty. Overrides `join` and `nodes` in the file.
    #[arg(long, env = "ANABRANCH_BOOTSTRAP", value_parser = BoolishValueParser::new())]
    bootstrap: bool,
    /// Join the cluster through the node with this peer address. Overrides the file. Repeatable.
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
    /// If both are set, a flag overrides a variable. Clap's `conflicts_with` does not fit: it would count
    /// `ANABRANCH_BOOTSTRAP=false` as set.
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
