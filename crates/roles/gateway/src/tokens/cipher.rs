//! Encrypts short byte strings with a token key from the catalog.
//!
//! ```text
//! token = base64 of: version u8 = 1 | key id u32 LE | nonce 12 | AES-256-GCM(contents) | tag 16
//! ```
//!
//! The version, the key id and the token's purpose are authenticated, so a page token never decrypts as an iterator.

use anabranch_catalog::{KeyLookup, TokenKey, TokenKeys};
use anabranch_runtime::Random;
use anabranch_types::Timestamp;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

const VERSION: u8 = 1;
const HEAD: usize = 1 + 4;
const TAG: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Iterator,
    /// The next page of a list.
    Page,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not a token of this cluster")]
pub(crate) struct InvalidToken;

/// The token's key has expired, and so has every token of that key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the token was issued before {issued_until} and its key has expired")]
pub(crate) struct KeyExpired {
    /// The token was issued before this time.
    pub issued_until: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TokenError {
    /// This cluster did not issue it, or it was modified.
    #[error(transparent)]
    InvalidToken(#[from] InvalidToken),
    /// It has expired. It was not authenticated, because its key is gone.
    #[error(transparent)]
    KeyExpired(#[from] KeyExpired),
}

pub(crate) fn encrypt(purpose: Purpose, contents: &[u8], key: &TokenKey, random: &dyn Random) -> String {
    let mut nonce = [0u8; NONCE_LEN];
    random.fill(&mut nonce);
    let mut token = Vec::with_capacity(HEAD + NONCE_LEN + contents.len() + TAG);
    token.push(VERSION);
    token.extend_from_slice(&key.id.to_le_bytes());
    let aad = associated(purpose, &token);
    token.extend_from_slice(&nonce);
    let mut encrypted = contents.to_vec();
    cipher(key)
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(aad), &mut encrypted)
        .expect("contents are far below the cipher's limit");
    token.extend_from_slice(&encrypted);
    base64_simd::STANDARD.encode_to_string(token)
}

/// Decrypts `text` if it was issued for `purpose` under a key that is valid at `now`.
///
/// # Errors
/// [`KeyExpired`] if its key has expired, so that a client that idled through a rotation gets an expiry error.
/// [`InvalidToken`] for anything else, without detail.
pub(crate) fn decrypt(purpose: Purpose, text: &str, keys: &TokenKeys, now: Timestamp) -> Result<Vec<u8>, TokenError> {
    let token = base64_simd::STANDARD.decode_to_vec(text).map_err(|_| InvalidToken)?;
    if token.len() < HEAD + NONCE_LEN + TAG || token[0] != VERSION {
        return Err(InvalidToken.into());
    }

    let id = u32::from_le_bytes(token[1..HEAD].try_into().expect("four bytes"));
    let key = match keys.find(id, now) {
        KeyLookup::Valid(key) => key,
        KeyLookup::Expired { issued_until } => return Err(KeyExpired { issued_until }.into()),
        KeyLookup::Unknown => return Err(InvalidToken.into()),
    };

    let aad = associated(purpose, &token[..HEAD]);
    let nonce = Nonce::try_assume_unique_for_key(&token[HEAD..HEAD + NONCE_LEN]).map_err(|_| InvalidToken)?;
    let mut encrypted = token[HEAD + NONCE_LEN..].to_vec();
    let contents = cipher(key).open_in_place(nonce, Aad::from(aad), &mut encrypted).map_err(|_| InvalidToken)?;
    Ok(contents.to_vec())
}

fn cipher(key: &TokenKey) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key.secret.bytes()).expect("a token key has 32 bytes"))
}

fn associated(purpose: Purpose, head: &[u8]) -> [u8; HEAD + 1] {
    let mut aad = [0u8; HEAD + 1];
    aad[..HEAD].copy_from_slice(head);
    aad[HEAD] = match purpose {
        Purpose::Iterator => 1,
        Purpose::Page => 2,
    };
    aad
}
