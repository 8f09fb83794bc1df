//! The log filter, validated when it is parsed.

use crate::fields::AUDIT_TARGET;
use std::fmt;
use std::str::FromStr;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// The targets that log something start with one of these.
const TARGETS: [&str; 9] =
    ["anabranch", "h2", "hyper", "openraft", "opentelemetry", "rustls", "tokio", "tonic", "tower"];

/// A log filter: `level` or `target=level`, separated by commas, such as
/// `info,anabranch_walog=debug`. Source: tracing-subscriber, EnvFilter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogFilter(String);

/// The text is not a list of `target=level` directives.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("log filter {filter:?} is not valid: {reason}")]
pub struct InvalidLogFilter {
    /// The filter as given.
    pub filter: String,
    pub reason: String,
}

impl LogFilter {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns a warning for each directive that can match nothing, such as `warning` for `warn`.
    pub fn warnings(&self) -> Vec<String> {
        let filter = &self.0;
        let effect = if needs_fallback(filter) { ". Logging warnings and errors" } else { "" };
        let describe = |word: &str| {
            format!(
                "the log filter {filter:?} contains {word:?}, which is neither a level (off, error, warn, info, debug, \
                 trace) nor a known target such as anabranch_walog{effect}"
            )
        };
        match parts(filter).next() {
            None => vec![format!("the log filter {filter:?} is empty{effect}")],
            Some(_) => parts(filter).filter_map(unknown_target).map(describe).collect(),
        }
    }

    /// Converts the filter for the subscriber. The audit log stays on unless the filter names it, or is `off`.
    ///
    /// # Errors
    /// None in practice, because the filter was validated when it was parsed.
    pub(crate) fn to_directives(&self) -> Result<EnvFilter, InvalidLogFilter> {
        let filter = directives(&self.0)?;
        let names_audit = parts(&self.0).any(|directive| directive.starts_with(AUDIT_TARGET));
        if names_audit || filter.max_level_hint() == Some(LevelFilter::OFF) {
            return Ok(filter);
        }
        Ok(filter.add_directive(format!("{AUDIT_TARGET}=info").parse().expect("a target and a level")))
    }
}

impl FromStr for LogFilter {
    type Err = InvalidLogFilter;

    fn from_str(text: &str) -> Result<Self, InvalidLogFilter> {
        directives(text).map(|_| LogFilter(text.to_owned()))
    }
}

impl fmt::Display for LogFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn directives(text: &str) -> Result<EnvFilter, InvalidLogFilter> {
    let fallback = needs_fallback(text).then_some("warn");
    let tidy = |directive: &str| directive.splitn(2, '=').map(str::trim).collect::<Vec<_>>().join("=");
    let directives: Vec<_> = fallback.into_iter().chain(parts(text)).map(tidy).collect();
    EnvFilter::try_new(directives.join(","))
        .map_err(|error| InvalidLogFilter { filter: text.to_owned(), reason: error.to_string() })
}

/// The directives without surrounding white space, which `EnvFilter` would count as part of a target.
fn parts(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|directive| !directive.is_empty())
}

fn is_level(directive: &str) -> bool {
    directive.parse::<LevelFilter>().is_ok()
}

/// Returns the target of `directive` if nothing logs to it. `EnvFilter` reads any word that is not a level as a target.
fn unknown_target(directive: &str) -> Option<&str> {
    let target = directive.split(['=', '[']).next()?.trim();
    let is_path = target.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b':'));
    let is_known = is_path && TARGETS.iter().any(|known| target.starts_with(known));
    (!target.is_empty() && !is_known && !is_level(directive)).then_some(target)
}

/// Whether a mistake would otherwise switch off the log: the filter has no level, and is empty or has an unknown target.
fn needs_fallback(text: &str) -> bool {
    !parts(text).any(is_level)
        && (parts(text).next().is_none() || parts(text).any(|part| unknown_target(part).is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_directives_is_accepted() {
        let filter: LogFilter = "info,anabranch_walog=debug".parse().expect("directives");
        assert!(filter.to_directives().is_ok());
    }

    /// Returns the directives in effect, and the warnings.
    fn read(text: &str) -> (String, Vec<String>) {
        let filter: LogFilter = text.parse().expect(text);
        (directives(text).expect(text).to_string(), filter.warnings())
    }

    #[test]
    fn the_audit_log_ends_only_on_request() {
        let has_audit = |text: &str| {
            let filter: LogFilter = text.parse().expect(text);
            filter.to_directives().expect(text).to_string().contains("anabranch_audit=info")
        };
        assert_eq!(["warn", "anabranch=error", "anabranch_walog=debug"].map(has_audit), [true; 3]);
        assert_eq!(["off", "info, anabranch_audit = off"].map(has_audit), [false; 2]);
    }

    #[test]
    fn a_misspelled_level_gets_a_warning_and_does_not_switch_off_the_log() {
        for text in ["warning", "", "info openraft=error", "anabranch-walog=debug"] {
            let (directives, warnings) = read(text);
            assert!(directives.split(',').any(|directive| directive == "warn"), "{text}: {directives}");
            assert!(matches!(&warnings[..], [warning] if warning.contains(&format!("{text:?}"))), "{warnings:?}");
        }
        assert_eq!(read("error,verbose").1.len(), 1);
    }

    #[test]
    fn spaces_and_case_do_not_change_a_filter() {
        assert_eq!(read(" INFO, openraft = error ,"), ("openraft=error,info".to_owned(), Vec::new()));
        assert_eq!(read("anabranch_walog"), ("anabranch_walog=trace".to_owned(), Vec::new()));
        assert_eq!(read("off"), ("off".to_owned(), Vec::new()));
    }

    #[test]
    fn an_invalid_filter_is_rejected_and_quoted() {
        let error = "anabranch=loud".parse::<LogFilter>().expect_err("no such level");
        assert!(error.to_string().starts_with("log filter \"anabranch=loud\" is not valid: "), "{error}");
    }
}
