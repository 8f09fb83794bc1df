//! The proxy's commands, one per line:
//!
//! ```text
//! listen NODE ADDRESS                               open a proxy port for the node at ADDRESS and print it
//! set FROM TO [delay=MS] [jitter=MS] [rate=BYTES]   shape later traffic; omitted settings are cleared
//! stall FROM TO                                     hold bytes until `heal` releases them
//! cut FROM TO                                       hold bytes until `heal` resets the connections
//! reset FROM TO                                     reset the connections that use this link
//! heal FROM TO                                      undo set, stall and cut
//! show                                              print the traffic of each link
//! ```
//!
//! FROM and TO are node names, or `*` for all. A link is one direction, so cutting both takes two commands. Its
//! connections take turns for its rate, which is in bytes per second.

use crate::link::Pace;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::str::FromStr;
use std::time::Duration;

/// The limit for delay and jitter. It keeps their sum with any `Instant` from overflowing.
const MILLIS_MAX: u64 = 24 * 3_600 * 1_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Opens a proxy port for a node.
    Listen {
        node: String,
        /// The node's own address.
        address: SocketAddr,
    },
    /// Sets delay, jitter and rate.
    Set(LinkSelector, Pace),
    /// Holds bytes until healed.
    Stall(LinkSelector),
    /// Holds bytes, and resets their connections when healed.
    Cut(LinkSelector),
    Reset(LinkSelector),
    /// Removes all faults.
    Heal(LinkSelector),
    /// Prints the traffic of each link.
    Show,
}

/// Selects the links that a command applies to. `None` matches every node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkSelector {
    /// The sending node.
    pub from: Option<String>,
    /// The receiving node.
    pub to: Option<String>,
}

/// The line is not a valid command.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The first word is unknown.
    #[error("{0:?} is not a command: listen, set, stall, cut, reset, heal or show")]
    Unknown(String),
    /// The number of arguments is wrong.
    #[error("`{0}` is the expected form")]
    Form(&'static str),
    /// A node's address does not parse.
    #[error("{0:?} is not an address such as 127.0.0.1:4000")]
    Address(String),
    /// A setting of `set` is invalid.
    #[error("{0:?} is not a valid setting: use delay=MS or jitter=MS (at most a day), or rate=BYTES (above 0)")]
    Setting(String),
    /// A node name has invalid characters.
    #[error("{0:?} is not a valid node name")]
    Name(String),
}

impl FromStr for Command {
    type Err = ParseError;

    fn from_str(line: &str) -> Result<Self, ParseError> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (first, rest) = words.split_first().ok_or_else(|| ParseError::Unknown(String::new()))?;
        match *first {
            "listen" => listen(rest),
            "set" => set(rest),
            "stall" => Ok(Command::Stall(selector(rest, "stall FROM TO")?)),
            "cut" => Ok(Command::Cut(selector(rest, "cut FROM TO")?)),
            "reset" => Ok(Command::Reset(selector(rest, "reset FROM TO")?)),
            "heal" => Ok(Command::Heal(selector(rest, "heal FROM TO")?)),
            "show" if rest.is_empty() => Ok(Command::Show),
            "show" => Err(ParseError::Form("show")),
            other => Err(ParseError::Unknown(other.to_owned())),
        }
    }
}

fn listen(words: &[&str]) -> Result<Command, ParseError> {
    let [node, address] = words else { return Err(ParseError::Form("listen NODE ADDRESS")) };
    if !node.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-') {
        return Err(ParseError::Name((*node).to_owned()));
    }
    let address = address.parse().map_err(|_| ParseError::Address((*address).to_owned()))?;
    Ok(Command::Listen { node: (*node).to_owned(), address })
}

fn selector(words: &[&str], form: &'static str) -> Result<LinkSelector, ParseError> {
    let [from, to] = words else { return Err(ParseError::Form(form)) };
    let named = |word: &str| (word != "*").then(|| word.to_owned());
    Ok(LinkSelector { from: named(from), to: named(to) })
}

fn set(words: &[&str]) -> Result<Command, ParseError> {
    let form = "set FROM TO [delay=MS] [jitter=MS] [rate=BYTES]";
    let (which, settings) = words.split_at_checked(2).ok_or(ParseError::Form(form))?;
    let mut pace = Pace::default();
    for setting in settings {
        let wrong = || ParseError::Setting((*setting).to_owned());
        let (name, value) = setting.split_once('=').ok_or_else(wrong)?;
        let number: u64 = value.parse().map_err(|_| wrong())?;
        match name {
            "delay" | "jitter" if number > MILLIS_MAX => return Err(wrong()),
            "delay" => pace.delay = Duration::from_millis(number),
            "jitter" => pace.jitter = Duration::from_millis(number),
            "rate" => pace.bytes_per_second = Some(NonZeroU64::new(number).ok_or_else(wrong)?),
            _ => return Err(wrong()),
        }
    }
    Ok(Command::Set(selector(which, form)?, pace))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn between(from: &str, to: &str) -> LinkSelector {
        LinkSelector { from: Some(from.to_owned()), to: Some(to.to_owned()) }
    }

    #[test]
    fn each_command_is_parsed() {
        let pace = Pace {
            delay: Duration::from_millis(5),
            jitter: Duration::from_millis(2),
            bytes_per_second: NonZeroU64::new(1000),
        };
        let all_links = LinkSelector { from: None, to: None };
        for (line, command) in [
            ("listen 1 127.0.0.1:4000", Command::Listen { node: "1".into(), address: ([127, 0, 0, 1], 4000).into() }),
            ("set 1 2 delay=5 jitter=2 rate=1000", Command::Set(between("1", "2"), pace)),
            ("set * *", Command::Set(all_links.clone(), Pace::default())),
            ("stall 1 2", Command::Stall(between("1", "2"))),
            ("cut 1 2", Command::Cut(between("1", "2"))),
            ("reset 1 2", Command::Reset(between("1", "2"))),
            (" heal  * * ", Command::Heal(all_links)),
            ("show", Command::Show),
        ] {
            assert_eq!(line.parse(), Ok(command), "{line}");
        }
    }

    #[test]
    fn an_invalid_command_is_named_in_the_error() {
        for (line, expected) in [
            ("", "\"\" is not a command"),
            ("break 1 2", "\"break\" is not a command"),
            ("cut 1", "`cut FROM TO`"),
            ("cut 1 2 3", "`cut FROM TO`"),
            ("set 1", "`set FROM TO"),
            ("set 1 2 delay=soon", "\"delay=soon\" is not a valid setting"),
            ("set 1 2 delay=18446744073709551615", "\"delay=18446744073709551615\" is not a valid setting"),
            ("set 1 2 jitter=86400001", "\"jitter=86400001\" is not a valid setting"),
            ("set 1 2 rate=0", "\"rate=0\" is not a valid setting"),
            ("set 1 2 loss=3", "\"loss=3\" is not a valid setting"),
            ("listen 1 nowhere", "\"nowhere\" is not an address"),
            ("listen * 127.0.0.1:1", "\"*\" is not a valid node name"),
            ("show me", "`show`"),
        ] {
            let error = line.parse::<Command>().expect_err(line).to_string();
            assert!(error.starts_with(expected), "{line}: {error}");
        }
    }
}
