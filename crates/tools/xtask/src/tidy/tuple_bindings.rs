//! A `let` binds one value. `let (a, b) = (x, y);` makes the reader pair names with values, and hides their order of
//! evaluation. Taking apart a tuple that a call returns is fine.

use super::SourceFile;
use super::production::production;

/// The statements of production code that pack several bindings into a tuple.
pub fn findings(files: &[SourceFile]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in production(files) {
        for (at, line) in file.lines.iter().enumerate() {
            if is_packed(&file.lines[at..]) {
                findings.push(format!("{}: `{}`: write one `let` for each name", file.path.display(), line.trim()));
            }
        }
    }
    findings
}

/// Whether the formatted code in `lines` begins with such a statement.
fn is_packed(lines: &[&str]) -> bool {
    if !lines[0].trim_start().starts_with("let (") {
        return false;
    }
    let end = lines.iter().position(|line| line.ends_with(';')).unwrap_or(0);
    let statement = lines[..=end].iter().map(|line| line.trim()).collect::<Vec<_>>().join(" ");
    let Some((_, value)) = statement.split_once(" = ") else { return false };
    value == "Default::default();" || is_tuple(value)
}

/// Whether `value` opens with a parenthesis that encloses a comma, and closes only at its end.
fn is_tuple(value: &str) -> bool {
    let Some(inner) = value.strip_prefix('(') else { return false };
    let mut depth = 0;
    let mut has_comma = false;
    for (at, character) in inner.char_indices() {
        match character {
            '(' | '[' | '{' => depth += 1,
            ')' if depth == 0 => return has_comma && &inner[at..] == ");",
            ')' | ']' | '}' => depth -= 1,
            ',' => has_comma |= depth == 0,
            _ => {}
        }
    }
    // The text has ended at a statement inside one of the tuple's values.
    has_comma
}

#[cfg(test)]
mod tests {
    use super::super::file;
    use super::*;

    fn count(path: &str, code: &str) -> usize {
        findings(&[file(path, code)]).len()
    }

    #[test]
    fn a_packed_binding_is_named_with_its_file() {
        let files = [file("crates/a/src/lib.rs", "fn f() {\n    let (a, mut b) = (1, g(2, 3));\n}\n")];
        let expected = "crates/a/src/lib.rs: `let (a, mut b) = (1, g(2, 3));`: write one `let` for each name";
        assert_eq!(findings(&files), [expected]);
    }

    #[test]
    fn types_line_breaks_and_defaults_do_not_hide_one() {
        for code in [
            "let (a, b): (u8, _) = (1, 2);",
            "let (a, b) =\n    (first(), second());",
            "let (a, b) = (\n    first(),\n    || {\n        second();\n    },\n);",
            "let (a, b) = Default::default();",
        ] {
            assert_eq!(count("crates/a/src/lib.rs", code), 1, "{code}");
        }
    }

    #[test]
    fn a_tuple_that_is_computed_or_in_a_test_is_allowed() {
        for code in [
            "let (sender, receiver) = channel(1, 2);",
            "let (a, b) = if c { (1, 2) } else { (3, 4) };",
            "let (a, b) = (self.split)(1, 2);",
            "let (a, b) = (first, second).into();",
            "let (Some(a), Some(b)) = (x, y) else { return };",
            "let pair = (1, 2);",
        ] {
            assert_eq!(count("crates/a/src/lib.rs", code), 0, "{code}");
        }
        assert_eq!(count("crates/a/tests/it.rs", "let (a, b) = (1, 2);"), 0);
    }
}
