//! The digest by which nodes compare their users files. It ignores comments, layout and the order of entries.

use anabranch_sigv4::sha256_hex;
use toml::Value;

/// The digest of a valid users file.
pub(super) fn of(text: &str) -> u64 {
    let file = Value::Table(toml::from_str(text).unwrap_or_default());
    u64::from_str_radix(&sha256_hex(canonical(&file).as_bytes())[..16], 16).expect("the digits are hexadecimal")
}

fn canonical(value: &Value) -> String {
    let mut entries: Vec<_> = match value {
        Value::Table(table) => {
            table.iter().map(|(key, value)| format!("{}={}", quoted(key), canonical(value))).collect()
        }
        Value::Array(values) => values.iter().map(canonical).collect(),
        Value::String(text) => return quoted(&text.replace("\r\n", "\n")),
        scalar => return serde_json::json!(scalar).to_string(),
    };
    entries.sort_unstable();
    format!("[{}]", entries.join(","))
}

fn quoted(text: &str) -> String {
    format!("{}:{text}", text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_entries_count() {
        let file = of("users = [{ name = 'a', policies = ['x'] }, { name = 'b' }]");
        assert_eq!(file, of("# Copy\n[[users]]\nname = \"b\"\n[[users]]\npolicies = ['x']\nname = 'a'"));
        assert_ne!(file, of("users = [{ name = 'b', policies = ['x'] }, { name = 'a' }]"));
        assert_ne!(of("roles = [{ operator = true }]"), of("roles = [{ operator = false }]"));
    }
}
