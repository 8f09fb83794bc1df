//! Recognises an input that is not one record per line. Only its first line is used, so a live pipe never waits.

/// The signature, the format and the command that unpacks it.
const ARCHIVES: [(&[u8], &str, &str); 5] = [
    (b"\x28\xb5\x2f\xfd", "Zstandard", "zstdcat"),
    (b"\xfd7zXZ\0", "xz", "xzcat"),
    (b"\x04\x22\x4d\x18", "LZ4", "lz4cat"),
    (b"PK\x03\x04", "ZIP", "unzip -p"),
    (b"7z\xbc\xaf\x27\x1c", "7z", "7z x -so"),
];
const TAR_SIGNATURE_AT: usize = 257;

pub(super) fn warning(first_line: &[u8]) -> Option<String> {
    let (format, command) = archive(first_line).or_else(|| json_document(first_line.trim_ascii()))?;
    Some(format!(
        "this looks like {format}, whose lines are only fragments. Pipe the output of `{command} FILE` into this \
         command, or use --input file for one record"
    ))
}

fn archive(line: &[u8]) -> Option<(&'static str, &'static str)> {
    // The block size lies between the two parts of the signature.
    if line.starts_with(b"BZh") && line.get(4..10) == Some(b"1AY&SY") {
        return Some(("bzip2", "bzcat"));
    }
    if line.get(TAR_SIGNATURE_AT - 1..).is_some_and(|rest| rest.starts_with(b"\0ustar")) {
        return Some(("tar", "tar -xOf"));
    }
    ARCHIVES.iter().find(|(signature, ..)| line.starts_with(signature)).map(|(_, format, command)| (*format, *command))
}

fn json_document(line: &[u8]) -> Option<(&'static str, &'static str)> {
    let is_unfinished = || serde_json::from_slice::<serde::de::IgnoredAny>(line).is_err_and(|error| error.is_eof());
    match line.first()? {
        b'[' if is_unfinished() => Some(("a JSON array on several lines", "jq -c '.[]'")),
        b'{' if is_unfinished() => Some(("indented JSON", "jq -c .")),
        _ => None,
    }
}
