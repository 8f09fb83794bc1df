//! The command that repeats the failed tests of a run.

use std::fmt;

/// With more failures, the command repeats only the first ones.
const TESTS_MAX: usize = 20;

/// The context of an error from a test runner.
#[derive(Debug)]
pub struct Repeat(String);

impl Repeat {
    /// Adds the command to a failed `result`, unless no test is known to have failed. `part` includes its options.
    pub fn attach(result: anyhow::Result<()>, part: &str, mut failed: Vec<&str>) -> anyhow::Result<()> {
        failed.sort_unstable();
        failed.dedup();
        if failed.is_empty() {
            return result;
        }

        let tests = Vec::from_iter(failed.into_iter().take(TESTS_MAX).map(quoted)).join(" ");
        result.map_err(|error| error.context(Repeat(format!("cargo xtask test {part} -- {tests}"))))
    }
}

impl fmt::Display for Repeat {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|one| one.is_ascii_alphanumeric() || "_-./:".contains(one));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;

    #[test]
    fn the_command_names_each_failed_test_once_and_can_be_pasted() {
        let failed = vec!["a.py::b[it's $1]", "a.py::a", "a.py::a"];
        let error = Repeat::attach(Err(anyhow!("failed")), "--full aws", failed).unwrap_err();
        let command = error.downcast_ref::<Repeat>().unwrap().to_string();
        assert_eq!(command, r"cargo xtask test --full aws -- a.py::a 'a.py::b[it'\''s $1]'");
        assert!(!Repeat::attach(Err(anyhow!("failed")), "aws", Vec::new()).unwrap_err().is::<Repeat>());
    }
}
