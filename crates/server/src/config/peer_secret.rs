//! The shared cluster secret. It is read from a file or a variable and never printed.

use anabranch_cluster::SharedSecret;
use anabranch_types::{BOM, bytes_without_bom, read_small};
use std::fmt;
use std::fs::File;
use std::path::Path;

/// The variable that holds the secret. There is no flag for it, because the process list would expose it.
pub const SECRET_VARIABLE: &str = "ANABRANCH_SECRET";

/// A longer secret is probably the wrong file.
const SECRET_BYTES_MAX: usize = 4_096;
/// The file size limit, enough for a few secrets.
const FILE_BYTES_MAX: usize = 16_384;
/// The line that separates secrets. A newline alone cannot: random bytes and wrapped base64 contain newlines.
const SEPARATOR: &[u8] = b"---";

/// The shared cluster secret (D14), 16 to 4,096 bytes. During a rotation there are several: the node authenticates with
/// the first and accepts any of them from its peers.
#[derive(Clone, PartialEq, Eq)]
pub struct PeerSecret(Vec<Vec<u8>>);

/// The secret is invalid. The error never contains it.
#[derive(Debug, thiserror::Error)]
pub enum InvalidPeerSecret {
    #[error("names a file that cannot be read: {0}")]
    Unreadable(#[from] std::io::Error),
    /// The secret is too short or too long.
    #[error("must hold a secret of 16 to {SECRET_BYTES_MAX} bytes (got {0})")]
    Length(usize),
}

impl PeerSecret {
    /// Parses the secrets in `bytes` and strips a trailing newline from each.
    ///
    /// # Errors
    /// [`InvalidPeerSecret::Length`].
    pub fn new(bytes: &[u8]) -> Result<Self, InvalidPeerSecret> {
        if bytes.len() > FILE_BYTES_MAX {
            return Err(InvalidPeerSecret::Length(bytes.len()));
        }
        let lines: Vec<&[u8]> = bytes.split_inclusive(|byte| *byte == b'\n').collect();
        let secrets = lines.split(|line| without_line_break(line) == SEPARATOR);
        Ok(PeerSecret(secrets.map(secret_of).collect::<Result<_, _>>()?))
    }

    /// Reads the file at `path`.
    pub fn from_file(path: &Path) -> Result<Self, InvalidPeerSecret> {
        PeerSecret::new(&read_small(File::open(path)?, FILE_BYTES_MAX)?)
    }

    /// Reads the secret from [`SECRET_VARIABLE`]. Returns `None` if the variable is not set.
    ///
    /// # Errors
    /// [`InvalidPeerSecret::Length`].
    pub fn from_environment() -> Result<Option<Self>, InvalidPeerSecret> {
        std::env::var_os(SECRET_VARIABLE).map(|text| PeerSecret::new(text.as_encoded_bytes())).transpose()
    }

    /// Returns the secret in the form that peer authentication uses.
    pub fn shared(&self) -> SharedSecret {
        let secrets = self.accepted().filter_map(|secret| SharedSecret::new(&secret).ok());
        secrets.reduce(SharedSecret::or).expect("the length of the first secret was checked")
    }

    /// Returns each secret as written, and then with its byte order mark added or removed.
    ///
    /// A node must sign with the secret as written, because nodes below feature level 10 count the mark as part of it.
    /// Accepting both forms makes the mark irrelevant among newer nodes.
    fn accepted(&self) -> impl Iterator<Item = Vec<u8>> {
        let bom = BOM.as_bytes();
        let toggled =
            move |secret: &[u8]| secret.strip_prefix(bom).map_or_else(|| [bom, secret].concat(), <[u8]>::to_vec);
        self.0.iter().flat_map(move |secret| [secret.clone(), toggled(secret)])
    }

    /// Returns a warning if a secret is text with invisible characters that copies on other nodes may lack.
    pub(super) fn warning(&self) -> Option<&'static str> {
        self.0.iter().find_map(|secret| {
            if secret.starts_with(b"\xFF\xFE") && secret.get(3) == Some(&0) {
                return Some("the cluster secret is saved as UTF-16, so it differs from the same text in UTF-8");
            }
            let text = str::from_utf8(bytes_without_bom(secret)).ok()?;
            if text.lines().any(|line| line.trim().as_bytes() == SEPARATOR) {
                return Some("the cluster secret has white space on its --- line, so that line separates nothing");
            }
            (text != text.trim()).then_some("the cluster secret starts or ends with white space, which is part of it")
        })
    }
}

fn without_line_break(bytes: &[u8]) -> &[u8] {
    let bytes = bytes.strip_suffix(b"\n").unwrap_or(bytes);
    bytes.strip_suffix(b"\r").unwrap_or(bytes)
}

/// Joins `lines` into one secret and checks its length.
fn secret_of(lines: &[&[u8]]) -> Result<Vec<u8>, InvalidPeerSecret> {
    let bytes: Vec<u8> = lines.concat();
    let secret = without_line_break(&bytes);
    if secret.len() > SECRET_BYTES_MAX || SharedSecret::new(secret).is_err() {
        return Err(InvalidPeerSecret::Length(secret.len()));
    }
    Ok(secret.to_vec())
}

impl fmt::Debug for PeerSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeerSecret(redacted)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIXTEEN: &[u8] = b"0123456789abcdef";

    #[test]
    fn the_line_break_at_the_end_is_not_part_of_the_secret() {
        let secret = PeerSecret::new(SIXTEEN).expect("16 bytes");
        for end in ["\n", "\r\n"] {
            assert_eq!(PeerSecret::new(&[SIXTEEN, end.as_bytes()].concat()).expect("16 bytes"), secret);
        }
        assert_ne!(PeerSecret::new(&[SIXTEEN, b" "].concat()).expect("17 bytes"), secret);
    }

    #[test]
    fn a_line_of_dashes_separates_secrets_and_a_newline_does_not() {
        let other: &[u8] = b"two lines\nof one - --- -\n---- secret";
        for end in ["\n", "\r\n"] {
            let between = format!("{end}---{end}");
            let both = [SIXTEEN, between.as_bytes(), other, end.as_bytes()].concat();
            assert_eq!(PeerSecret::new(&both).expect("two secrets").0, [SIXTEEN, other]);
        }
        let one_is_missing = [SIXTEEN, b"\n---\n"].concat();
        assert!(matches!(PeerSecret::new(&one_is_missing), Err(InvalidPeerSecret::Length(0))));
    }

    #[test]
    fn a_node_signs_with_the_secret_as_written_and_accepts_it_with_and_without_a_bom() {
        let marked = [BOM.as_bytes(), SIXTEEN].concat();
        let accepted = |bytes: &[u8]| PeerSecret::new(bytes).expect("a secret").accepted().collect::<Vec<_>>();
        assert_eq!(accepted(&marked), [&marked[..], SIXTEEN]);
        assert_eq!(accepted(SIXTEEN), [SIXTEEN, &marked[..]]);
    }

    #[test]
    fn invisible_characters_in_a_text_secret_get_a_warning() {
        let warning = |end: &[u8]| PeerSecret::new(&[SIXTEEN, end].concat()).expect("a secret").warning();
        for end in [&b" \n"[..], b"\n\n", b"\n--- \nanother secret of 16 bytes"] {
            assert!(warning(end).is_some(), "{end:?}");
        }
        for end in [&b"\r\n"[..], b"\xFF "] {
            assert_eq!(warning(end), None);
        }
    }

    #[test]
    fn a_secret_has_a_bounded_length_and_is_redacted() {
        assert!(matches!(PeerSecret::new(b"0123456789abcde\n"), Err(InvalidPeerSecret::Length(15))));
        assert!(PeerSecret::new(&[7; 4_096]).is_ok());
        assert!(matches!(PeerSecret::new(&[7; 4_097]), Err(InvalidPeerSecret::Length(4_097))));
        assert_eq!(format!("{:?}", PeerSecret::new(SIXTEEN).expect("16 bytes")), "PeerSecret(redacted)");
    }

    #[test]
    fn a_missing_or_oversized_secret_file_is_rejected() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let file = scratch.path().join("secret");
        assert!(matches!(PeerSecret::from_file(&file), Err(InvalidPeerSecret::Unreadable(_))));
        std::fs::write(&file, [SIXTEEN, b"\n"].concat()).expect("written");
        assert_eq!(PeerSecret::from_file(&file).expect("16 bytes"), PeerSecret::new(SIXTEEN).expect("16 bytes"));
        std::fs::write(&file, [7; 9_999]).expect("written");
        assert!(matches!(PeerSecret::from_file(&file), Err(InvalidPeerSecret::Length(_))));
    }
}
