//! `LOGTOJSON`.

use super::{Fields, Problem};
use crate::java_regex::{Anchors, JavaRegex};
use serde_json::Value;

/// A value of `logFormat`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogFormat {
    /// The parts of a pattern with one group per field.
    pattern: &'static [&'static str],
    /// The field names, separated by spaces.
    names: &'static str,
    dash_is_null: bool,
}

const QUOTED: &str = r#" "((?:[^"\\]|\\.)*)""#;
const ACCESS_START: &str = r"(\S+) (\S+) (\S+) \[([^\]]+)\]";
const ACCESS_RESULT: &str = r" (\d+|-) (\d+|-)";
const ERROR_START: &str = r"\[([^\]]+)\] \[(?:([\w-]*):)?(\w+)\]";
const ERROR_ORIGIN: &str = r"(?: \[pid (\d+)(?::tid (\d+))?\])?(?: \[client ([^\]]+)\])?";
const PRIORITY: &str = r"(?:<\d+>)?";
const SYSLOG_SENDER: &str = r"(?: <\d+\.\d+>)? (\S+) ([^\s\[:]+)(?:\[(\d+)\])?: ?";
const SYSLOG_NAMES: &str = "timestamp hostname program processid message";
const MESSAGE: &str = "((?s).*)";

pub(crate) const LOG_FORMATS: [(&str, LogFormat); 5] = [
    (
        "COMMONAPACHELOG",
        LogFormat {
            pattern: &[ACCESS_START, QUOTED, ACCESS_RESULT, ".*"],
            names: "host ident authuser datetime request response bytes",
            dash_is_null: true,
        },
    ),
    (
        "COMBINEDAPACHELOG",
        LogFormat {
            pattern: &[ACCESS_START, QUOTED, ACCESS_RESULT, QUOTED, QUOTED, ".*"],
            names: "host ident authuser datetime request response bytes referer agent",
            dash_is_null: true,
        },
    ),
    (
        "APACHEERRORLOG",
        LogFormat {
            pattern: &[ERROR_START, ERROR_ORIGIN, " ", MESSAGE],
            names: "timestamp module severity processid threadid client message",
            dash_is_null: true,
        },
    ),
    (
        "SYSLOG",
        LogFormat {
            pattern: &[PRIORITY, r"([A-Z][a-z]+ +\d\d? +\d\d?:[\d:.,]+)", SYSLOG_SENDER, MESSAGE],
            names: SYSLOG_NAMES,
            dash_is_null: false,
        },
    ),
    (
        "RFC3339SYSLOG",
        LogFormat {
            pattern: &[PRIORITY, r"(\d{4}-\d\d-\d\d[Tt ]\d\d:[\d:.,Zz+-]+)", SYSLOG_SENDER, MESSAGE],
            names: SYSLOG_NAMES,
            dash_is_null: false,
        },
    ),
];

/// Extracts named fields from a log entry.
#[derive(Debug)]
pub(crate) struct LogParser {
    pattern: JavaRegex,
    names: Vec<String>,
    dash_is_null: bool,
}

impl LogParser {
    /// `pattern` and `names` replace those of `format`.
    pub fn new(format: LogFormat, pattern: Option<JavaRegex>, names: Option<Vec<String>>) -> Result<Self, String> {
        // With `(?d)`, a CR or a Unicode line separator in a field does not prevent the match.
        let built_in = || JavaRegex::new(&format!("(?d){}", format.pattern.concat()), Anchors::Both);
        let pattern = pattern.map_or_else(built_in, Ok)?;
        let names = names.unwrap_or_else(|| format.names.split(' ').map(str::to_owned).collect());
        let groups = pattern.groups();
        if groups != names.len() {
            let s = if groups == 1 { "" } else { "s" };
            return Err(format!("the pattern has {groups} group{s}, so customFieldNames must have {groups} name{s}"));
        }
        Ok(LogParser { pattern, names, dash_is_null: format.dash_is_null })
    }

    pub(super) fn parse(&self, entry: &str) -> Result<Fields<'_>, Problem> {
        let groups = self.pattern.captures(entry)?.ok_or(Problem::NoMatch)?;
        let values = groups.into_iter().map(|group| match group {
            Some(b"-") if self.dash_is_null => Value::Null,
            Some(value) => String::from_utf8_lossy(value).into(),
            None => Value::Null,
        });
        Ok(self.names.iter().map(String::as_str).zip(values).collect())
    }
}
