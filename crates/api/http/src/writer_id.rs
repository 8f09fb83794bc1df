//! Derives the writer of records from what a client sends (I13).

use anabranch_service::{AuthMethod, Principal};
use anabranch_types::WriterId;
use aws_lc_rs::digest::{Context, SHA256};

/// The writer that `caller` names with `parts`. It is a cryptographic hash, so no caller can name another's writer.
pub fn writer_id(caller: &Principal, parts: &[&[u8]]) -> WriterId {
    let mut hash = Context::new(&SHA256);
    hash.update(match caller.auth_method {
        AuthMethod::Signature => b"s",
        AuthMethod::Certificate => b"c",
        AuthMethod::Anonymous => b"a",
    });
    let names: &[&[u8]] = match &caller.session {
        None => &[caller.access_key.as_bytes()],
        // A resend can have refreshed credentials. No access key contains a slash.
        Some(session) => &[
            b"role/".as_slice(),
            session.role.as_bytes(),
            session.provider.as_deref().unwrap_or_default().as_bytes(),
            session.subject.as_bytes(),
        ],
    };
    for part in names.iter().chain(parts) {
        hash.update(&(part.len() as u32).to_be_bytes());
        hash.update(part);
    }
    WriterId(u128::from_be_bytes(*hash.finish().as_ref().first_chunk().expect("SHA-256 has 32 bytes")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn a_writer_outlasts_its_session_and_belongs_to_one_subject() {
        let writer = |key: &str, subject: &str| {
            let session =
                anabranch_service::Session { name: key.to_owned(), subject: subject.to_owned(), ..Default::default() };
            writer_id(&Principal { session: Some(session.into()), ..Principal::of_access_key(key) }, &[b"a"])
        };
        assert_eq!(writer("first", "alice"), writer("second", "alice"));
        assert_ne!(writer("first", "alice"), writer("first", "bob"));
    }

    #[test]
    fn the_caller_and_every_part_change_the_writer() {
        let (alice, bob) = (Principal::of_access_key("alice"), Principal::of_access_key("bob"));
        let certified = Principal { auth_method: AuthMethod::Certificate, ..alice.clone() };
        let writers = [
            writer_id(&alice, &[b"ab", b"c"]),
            writer_id(&bob, &[b"ab", b"c"]),
            writer_id(&certified, &[b"ab", b"c"]),
            writer_id(&alice, &[b"a", b"bc"]),
            writer_id(&alice, &[b"abc"]),
        ];
        assert_eq!(BTreeSet::from(writers).len(), writers.len());
        assert_eq!(writers[0], writer_id(&alice, &[b"ab", b"c"]));
    }
}
