//! Rules for all `ANABRANCH_*` variables: an empty one counts as unset, and an unused one gets a warning.

use super::{Cli, help};
use crate::config::{Environment, SECRET_VARIABLE, server_variables};
use crate::parent::PARENT_VARIABLE;
use clap::{Command, CommandFactory, FromArgMatches};
use std::collections::BTreeSet;

impl Cli {
    /// Parses the command line and the variables of this process. On an invalid command line, it prints the usage and
    /// exits with code 2.
    pub fn of_process() -> Self {
        let mut command = without_empty_variables(help::arranged(Cli::command()));
        Cli::from_arg_matches(&command.get_matches_mut()).unwrap_or_else(|error| error.format(&mut command).exit())
    }
}

/// Templates and compose files often set a variable to nothing, which clap would parse as a value.
fn without_empty_variables(command: Command) -> Command {
    let is_empty = |value: std::ffi::OsString| value.as_encoded_bytes().trim_ascii().is_empty();
    let command = command.mut_args(|option| match option.get_env().and_then(std::env::var_os).is_some_and(is_empty) {
        true => option.env(None::<&str>),
        false => option,
    });
    command.mut_subcommands(without_empty_variables)
}

/// Returns one warning that names the variables that `anabranch dev` or `anabranch server` ignores. `running` is the
/// name of that command. The variables of client commands are left out, because a shell often has them set.
pub fn unused_variables(running: &str, environment: &Environment) -> Option<String> {
    let mut known = BTreeSet::from([SECRET_VARIABLE.to_owned(), PARENT_VARIABLE.to_owned()]);
    known.extend(anabranch_cli::S3_KEY_VARIABLES.map(str::to_owned));
    known.extend(["ANABRANCH_TLS_SERVER_NAME".to_owned()]);
    let cli = Cli::command();
    let of_keys = server_variables();
    let other = if running == "server" { "dev" } else { "server" };
    let mut commands: Vec<_> = cli.get_subcommands().filter(|command| command.get_name() != other).collect();
    while let Some(command) = commands.pop() {
        let variables = command.get_arguments().filter_map(|option| option.get_env());
        known.extend(variables.map(|name| name.to_string_lossy().into_owned()));
        commands.extend(command.get_subcommands());
    }
    if running == "server" {
        // A client command reads it, but so does `dev`. A user therefore expects it to reach the server's log.
        known.remove("ANABRANCH_LOG_FILTER");
    }
    let of_keys = if running == "server" { of_keys } else { Vec::new() };
    known.extend(of_keys.iter().cloned());
    let describe = |name: &String| {
        let ending = name.trim_start_matches("ANABRANCH");
        match of_keys.iter().filter(|variable| variable.ends_with(ending)).min_by_key(|variable| variable.len()) {
            Some(meant) => format!("{name} (use {meant})"),
            None => name.escape_debug().to_string(),
        }
    };
    let set = environment.variables.iter().filter(|(_, value)| !value.is_empty()).map(|(name, _)| name);
    let unused: Vec<_> = set.filter(|name| !known.contains(*name)).map(describe).collect();
    (!unused.is_empty()).then(|| format!("`anabranch {running}` ignores these variables: {}", unused.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warning(running: &str, names: &[&str]) -> Option<String> {
        let variables = names.iter().map(|name| (format!("ANABRANCH_{name}"), "hidden".into())).collect();
        unused_variables(running, &Environment { variables, ..Environment::default() })
    }

    #[test]
    fn variables_of_the_running_command_and_of_clients_get_no_warning() {
        let of_server = ["CONFIG", "JOIN", "SECRET", "ENDPOINT", "SERVER_CLUSTER_ZONE", "SERVER_SECRET_KEY"];
        assert_eq!(warning("server", &of_server), None);
        assert_eq!(warning("dev", &["ZONE", "SECRET", "PARENT", "OUTPUT"]), None);
    }

    #[test]
    fn the_server_names_its_own_variable_for_the_log_filter() {
        let of_server = warning("server", &["LOG_FILTER"]).unwrap();
        assert!(of_server.ends_with("ANABRANCH_LOG_FILTER (use ANABRANCH_SERVER_TELEMETRY_LOG_FILTER)"), "{of_server}");
        assert_eq!(warning("dev", &["LOG_FILTER"]), None);
    }

    #[test]
    fn one_warning_names_all_other_variables_without_their_values() {
        let expected = "`anabranch server` ignores these variables: ANABRANCH_SERVER_DATADIR, \
                        ANABRANCH_ZONE (use ANABRANCH_SERVER_CLUSTER_ZONE)";
        assert_eq!(warning("server", &["ZONE", "SERVER_DATADIR"]).as_deref(), Some(expected));
        let expected = "`anabranch dev` ignores these variables: ANABRANCH_SERVER_LISTEN";
        assert_eq!(warning("dev", &["SERVER_LISTEN"]).as_deref(), Some(expected));
    }
}
