//! The command that starts one node. The parent runs it, and a user can paste it into a shell.

use super::node::NodePlan;
use crate::cli::DevArgs;
use crate::config::{ConfigError, GROUPS_DEFAULT};
use anabranch_telemetry::LogFormat;
use anabranch_types::AccountId;
use std::borrow::Cow;
use std::fmt;
use std::path::Path;

/// A program and its arguments. None contains control characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StartCommand {
    /// Environment variables to unset, because they would change the configuration.
    variables: Vec<String>,
    /// The program, then its arguments.
    words: Vec<String>,
}

/// The parent's flags that every node gets.
#[derive(Debug, Clone)]
pub(super) struct SharedArgs(Vec<String>);

impl SharedArgs {
    /// Collects the flags from `args`, except those that the parent sets per node. All nodes share `key_file`.
    ///
    /// # Errors
    /// [`ConfigError::Invalid`] if a path cannot be printed on one line.
    pub(super) fn of(args: &DevArgs, key_file: &Path) -> Result<Self, ConfigError> {
        let mut words = Vec::new();
        let mut pass = |flag: &str, value: String| words.extend([flag.to_owned(), value]);
        pass("--key-file", absolute("key_file", key_file)?);
        if args.account != AccountId::DEFAULT {
            pass("--account", args.account.to_string());
        }
        if let Some(region) = &args.region {
            pass("--region", region.to_string());
        }
        if args.groups != GROUPS_DEFAULT {
            pass("--groups", args.groups.to_string());
        }
        for name in &args.tls_names {
            pass("--tls-name", name.to_string());
        }
        for origin in &args.allowed_origins {
            pass("--allow-origin", origin.clone());
        }
        if let Some(path) = &args.cluster.secret_file {
            pass("--secret-file", absolute("secret_file", path)?);
        }
        if let Some(filter) = &args.telemetry.log_filter {
            pass("--log-filter", filter.as_str().to_owned());
        }
        if args.telemetry.log_format != LogFormat::Text {
            pass("--log-format", args.telemetry.log_format.to_string());
        }
        if let Some(endpoint) = &args.telemetry.otlp_endpoint {
            pass("--otlp-endpoint", endpoint.as_str().to_owned());
        }
        if let Some(interval) = args.kcl_event_interval_ms {
            pass("--kcl-event-interval-ms", interval.to_string());
        }
        words.extend(args.channels.flags(args.tiering.uses_s3()));
        words.extend(args.tiering.flags());
        if args.no_limits {
            words.push("--no-limits".to_owned());
        }
        if args.no_console {
            words.push("--no-console".to_owned());
        }
        if args.call_limits {
            words.push("--call-limits".to_owned());
        }
        Ok(SharedArgs(words))
    }
}

impl StartCommand {
    /// Builds the command that starts `node` with `program`, with `variables` unset.
    pub(super) fn new(program: &str, variables: &[String], node: &NodePlan, shared_args: &SharedArgs) -> Self {
        let fixed = [
            ("--data-dir", node.directory.clone()),
            ("--listen", node.api.to_string()),
            ("--tls-listen", node.tls.to_string()),
            ("--peer-listen", node.peer.to_string()),
        ];
        let fixed = fixed.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]);
        let words = [program.to_owned(), "dev".to_owned()].into_iter().chain(fixed);
        let words = words.chain(shared_args.0.iter().cloned()).collect();
        StartCommand { variables: variables.to_vec(), words }
    }

    /// Appends `flag` and `value`.
    pub(super) fn with(mut self, flag: &str, value: String) -> Self {
        self.words.extend([flag.to_owned(), value]);
        self
    }

    pub(super) fn program(&self) -> &str {
        &self.words[0]
    }

    pub(super) fn arguments(&self) -> &[String] {
        &self.words[1..]
    }

    /// The environment variables to unset.
    pub(super) fn variables(&self) -> &[String] {
        &self.variables
    }
}

/// Formats the command as one line for a POSIX shell.
impl fmt::Display for StartCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.variables.is_empty() {
            f.write_str("env ")?;
            for name in &self.variables {
                write!(f, "-u {} ", quoted(name))?;
            }
        }
        let words: Vec<_> = self.words.iter().map(|word| quoted(word)).collect();
        f.write_str(&words.join(" "))
    }
}

/// Quotes `word` for a POSIX shell if needed.
fn quoted(word: &str) -> Cow<'_, str> {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"_-./:=,@%+".contains(&b);
    if !word.is_empty() && word.bytes().all(plain) {
        return Cow::Borrowed(word);
    }
    Cow::Owned(format!("'{}'", word.replace('\'', r"'\''")))
}

/// Returns `path` as an absolute UTF-8 path without control characters.
///
/// # Errors
/// [`ConfigError::Invalid`] names `key`.
pub(super) fn absolute(key: &'static str, path: &Path) -> Result<String, ConfigError> {
    let from_root = std::path::absolute(path).ok().and_then(|path| path.to_str().map(str::to_owned));
    from_root
        .filter(|text| !text.chars().any(char::is_control))
        .ok_or(ConfigError::Invalid { key, rule: Cow::Borrowed("must be a UTF-8 path without control characters") })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::process::Command;

    fn command(variables: &[&str], words: &[String]) -> StartCommand {
        StartCommand { variables: variables.iter().map(|&name| name.to_owned()).collect(), words: words.to_vec() }
    }

    /// Runs `line`, a `printf` command, and returns the arguments that the shell passed to it.
    fn words_in_a_shell(line: &str) -> Vec<String> {
        let output = Command::new("sh").arg("-c").arg(line).output().expect("a shell");
        assert!(output.status.success(), "{line}: {output:?}");
        let text = String::from_utf8(output.stdout).expect("what was put in");
        text.split_terminator('\0').map(str::to_owned).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn a_shell_parses_every_word_unchanged(words in proptest::collection::vec("[ -~äß→]{0,20}", 1..6)) {
            let printf = ["printf".to_owned(), "%s\\0".to_owned()].into_iter().chain(words.iter().cloned());
            let line = command(&[], &printf.collect::<Vec<_>>()).to_string();
            prop_assert_eq!(words_in_a_shell(&line), words);
        }
    }

    #[test]
    fn words_with_special_characters_are_quoted() {
        for (word, line) in [
            ("/usr/bin/anabranch", "/usr/bin/anabranch"),
            ("", "''"),
            ("a b", "'a b'"),
            ("it's", r"'it'\''s'"),
            ("$HOME", "'$HOME'"),
            ("~", "'~'"),
        ] {
            assert_eq!(quoted(word), line);
        }
    }

    #[test]
    fn inherited_variables_are_unset() {
        let line = command(&["ANABRANCH_NODES"], &["sh", "-c", "printf %s \"$ANABRANCH_NODES\""].map(str::to_owned));
        let line = line.to_string();
        assert!(line.starts_with("env -u ANABRANCH_NODES sh -c "), "{line}");
        let output = Command::new("sh").arg("-c").arg(&line).env("ANABRANCH_NODES", "3").output().expect("a shell");
        assert!(output.status.success() && output.stdout.is_empty(), "{output:?}");
    }

    #[test]
    fn a_path_with_a_newline_is_rejected() {
        assert_eq!(absolute("data_dir", Path::new("/a/b c")).expect("a path"), "/a/b c");
        assert!(absolute("data_dir", Path::new("c")).expect("a path").starts_with('/'));
        let error = absolute("data_dir", Path::new("/a\nb")).expect_err("two lines").to_string();
        assert!(error.starts_with("data_dir must be a UTF-8 path without control characters"), "{error}");
    }
}
