//! The command line of `cargo xtask bench`.

/// A benchmark suite.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Suite {
    /// The emulators, one node and three nodes, in eight minutes.
    Quick,
    /// Three replicas and one durable node, compared with rivals.
    Compare,
    /// Anabranch's speed and cost over a matrix.
    Full,
}

/// The options of a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Options {
    /// Uses the binaries of the last build.
    pub as_built: bool,
    /// Runs each cell once and briefly, as a smoke test. The pages stay in the target directory.
    pub trial: bool,
}

impl Suite {
    /// Parses a suite's name.
    pub fn parse(word: &str) -> Result<Suite, String> {
        match word {
            "quick" => Ok(Suite::Quick),
            "compare" => Ok(Suite::Compare),
            "full" => Ok(Suite::Full),
            other => Err(format!("bench: {other:?} is not a suite; use quick, compare or full")),
        }
    }
}

impl Options {
    /// Parses the arguments after the suite's name.
    pub fn parse(words: &[&str]) -> Result<Options, String> {
        let mut options = Options::default();
        for word in words {
            match *word {
                "--as-built" => options.as_built = true,
                "--trial" => options.trial = true,
                other => return Err(format!("bench: {other:?} is not an option; use --as-built or --trial")),
            }
        }
        Ok(options)
    }

    /// How often each cell is measured.
    pub fn repeats(self) -> usize {
        if self.trial { 1 } else { 3 }
    }

    /// How long each cell is measured, in seconds.
    pub fn seconds(self) -> f64 {
        if self.trial { 1.0 } else { 3.0 }
    }

    /// The warm-up before each cell, in seconds.
    pub fn warm_up_seconds(self) -> f64 {
        0.5
    }

    /// The options as command-line text, each with a leading space.
    pub fn spelled(self) -> String {
        let output = [(self.as_built, " --as-built"), (self.trial, " --trial")];
        output.iter().filter(|(is_set, _)| *is_set).map(|(_, word)| *word).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_read_in_any_order_and_spelled_again() {
        let options = Options::parse(&["--trial", "--as-built"]).expect("both are known");
        assert_eq!(options, Options { as_built: true, trial: true });
        assert_eq!(options.spelled(), " --as-built --trial");
        assert_eq!(Options::default().spelled(), "");
    }

    #[test]
    fn an_unknown_word_is_named() {
        assert!(Options::parse(&["--fast"]).expect_err("unknown").contains("--fast"));
        assert!(Suite::parse("slow").expect_err("unknown").contains("slow"));
        assert_eq!(Suite::parse("compare"), Ok(Suite::Compare));
    }

    #[test]
    fn a_trial_is_shorter() {
        let (whole, trial) = (Options::default(), Options { trial: true, ..Options::default() });
        assert!(trial.seconds() < whole.seconds() && trial.repeats() < whole.repeats());
    }
}
