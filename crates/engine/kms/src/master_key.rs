//! Parses the key file and wraps data keys.
//!
//! ```text
//! anabranch-keys 1
//! # id, state, 32 bytes in base64, and any number of aliases
//! key 5f0e2b7c-3f4e-4a8e-9d52-0c8f4b8f5c11 enabled q83vEjRW…= alias/aws/kinesis alias/orders
//!
//! wrapped data key: version u8 = 1 | nonce 12 | AES-256-GCM(data key) 32 | tag 16
//! ```
//!
//! The stream uid and the master key's id are authenticated as associated data.

use crate::data_key::DataKey;
use crate::key_file::KeyFileError;
use crate::kms::KmsError;
use anabranch_runtime::Random;
use anabranch_types::{KmsKeyId, StreamUid, WrappedKey, without_bom};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use std::collections::BTreeSet;
use std::fmt;

/// The first line of a key file.
const HEAD: &str = "anabranch-keys 1";
/// The comment in a new key file.
const COMMENT: &str = "# Master keys. Encrypted streams cannot be read without this file. Keep a copy apart from the data,\n\
                       # and give every node of the cluster the same file. Each key is one line:\n\
                       # key ID enabled|disabled SECRET ALIAS ...\n";
/// The alias of the key that AWS manages for Kinesis.
const SERVICE_ALIAS: &str = "alias/aws/kinesis";
const WRAPPED_VERSION: u8 = 1;
/// Domain separation from anything else that a master key might encrypt.
const PURPOSE: &[u8] = b"anabranch data key";
/// The maximum length of a master key's id.
const ID_MAX: usize = 64;

#[derive(Debug, Clone, Default)]
pub struct MasterKeys(Vec<MasterKey>);

#[derive(Clone)]
struct MasterKey {
    id: KmsKeyId,
    is_enabled: bool,
    secret: [u8; DataKey::BYTES],
    aliases: Vec<String>,
}

impl fmt::Debug for MasterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MasterKey({}, ..)", self.id)
    }
}

impl MasterKeys {
    /// Parses a key file.
    ///
    /// # Errors
    /// [`KeyFileError::Line`], which never quotes the line because it may hold a secret.
    pub fn parse(text: &str) -> Result<Self, KeyFileError> {
        let mut keys = Vec::new();
        let mut names = BTreeSet::new();
        let mut has_head = false;
        for (index, line) in without_bom(text).lines().enumerate() {
            let broken = |rule| KeyFileError::Line { line: index + 1, rule };
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            if !has_head {
                if !line.split_whitespace().eq(HEAD.split(' ')) {
                    return Err(broken("the first line must be `anabranch-keys 1`"));
                }
                has_head = true;
                continue;
            }
            let key = MasterKey::parse(line).map_err(broken)?;
            let own = [key.id.as_str().to_owned()].into_iter().chain(key.aliases.iter().cloned());
            for name in own {
                if !names.insert(name) {
                    return Err(broken("duplicate key id or alias"));
                }
            }
            keys.push(key);
        }
        if has_head { Ok(MasterKeys(keys)) } else { Err(KeyFileError::Line { line: 1, rule: "the file is empty" }) }
    }

    /// The text of a file with one new key, aliased as `alias/aws/kinesis`.
    pub(crate) fn new_text(random: &dyn Random) -> String {
        let line = new_line(&new_id(random), &[SERVICE_ALIAS], random);
        format!("{HEAD}\n{COMMENT}{line}")
    }

    /// Returns the ID of a new key, and the text that adds it to the key file `text`. An empty file also gets its first
    /// line, and its first key gets the alias `alias/aws/kinesis`.
    pub(crate) fn addition(
        text: &str,
        id: Option<&str>,
        aliases: &[String],
        random: &dyn Random,
    ) -> Result<(String, String), KeyFileError> {
        let id = id.map_or_else(|| new_id(random), str::to_owned);
        let mut aliases: BTreeSet<&str> = aliases.iter().map(String::as_str).collect();
        let rejected = |name: &str, rule| Err(KeyFileError::Name { name: name.chars().take(200).collect(), rule });
        if !is_id(&id) {
            return rejected(&id, "an id must have 1 to 64 characters of [A-Za-z0-9-]");
        }
        if let Some(alias) = aliases.iter().find(|alias| !is_alias(alias) || alias.contains(char::is_whitespace)) {
            return rejected(alias, "an alias must start with `alias/` and contain no spaces");
        }
        let before = if text.is_empty() {
            aliases.insert(SERVICE_ALIAS);
            format!("{HEAD}\n{COMMENT}")
        } else {
            let keys = MasterKeys::parse(text)?;
            if let Some(name) = aliases.iter().chain([&id.as_str()]).find(|name| keys.named(name).is_some()) {
                return rejected(name, "the file already has a key of this name");
            }
            if text.ends_with('\n') { String::new() } else { "\n".to_owned() }
        };
        let line = new_line(&id, &Vec::from_iter(aliases), random);
        Ok((id, before + &line))
    }

    fn named(&self, name: &str) -> Option<&MasterKey> {
        self.0.iter().find(|key| key.id.as_str() == name || key.aliases.iter().any(|own| own == name))
    }

    pub fn has(&self, id: &KmsKeyId) -> bool {
        self.0.iter().any(|key| key.id == *id)
    }

    /// Generates a data key for `stream` and wraps it with the master key `name`.
    pub(crate) fn generate_data_key(
        &self,
        name: &KmsKeyId,
        stream: StreamUid,
        random: &dyn Random,
    ) -> Result<WrappedKey, KmsError> {
        let Some(key) = self.named(local_name(name.as_str())) else {
            return Err(KmsError::NotFound { key: name.clone(), reason: "it is not in the key file".to_owned() });
        };
        if !key.is_enabled {
            return Err(KmsError::Disabled { key: name.clone() });
        }
        Ok(key.wrap(&DataKey::random(random), stream, random))
    }

    pub(crate) fn unwrap_data_key(&self, wrapped: &WrappedKey, stream: StreamUid) -> Result<DataKey, KmsError> {
        let master = &wrapped.master;
        let denied = |reason: &str| KmsError::AccessDenied { key: master.clone(), reason: reason.to_owned() };
        let key = self.0.iter().find(|key| key.id == *master).ok_or_else(|| denied("it is not in the key file"))?;
        if !key.is_enabled {
            return Err(KmsError::Disabled { key: master.clone() });
        }
        let opened = key.open(&wrapped.bytes, stream);
        opened.ok_or_else(|| {
            denied(
                "the wrapped key is corrupt, belongs to another stream, or was wrapped by a different secret with \
         this id",
            )
        })
    }
}

impl MasterKey {
    fn parse(line: &str) -> Result<Self, &'static str> {
        let mut words = line.split_whitespace().take_while(|word| !word.starts_with('#'));
        if words.next() != Some("key") {
            return Err("a line must be `key ID enabled|disabled SECRET ALIAS ...`");
        }
        let id = words.next().filter(|id| is_id(id)).ok_or("an id must have 1 to 64 characters of [A-Za-z0-9-]")?;
        let is_enabled = match words.next() {
            Some("enabled") => true,
            Some("disabled") => false,
            Some(_) | None => return Err("the state must be `enabled` or `disabled`"),
        };
        let secret = words.next().and_then(|text| base64_simd::STANDARD.decode_to_vec(text).ok());
        let secret = secret.and_then(|bytes| bytes.try_into().ok()).ok_or("a secret must be 32 bytes in base64")?;
        let aliases: Vec<String> = words.map(str::to_owned).collect();
        if !aliases.iter().all(|alias| is_alias(alias)) {
            return Err("an alias must start with `alias/`");
        }
        Ok(MasterKey { id: KmsKeyId::new(id).expect("1 to 64 characters"), is_enabled, secret, aliases })
    }

    fn wrap(&self, data_key: &DataKey, stream: StreamUid, random: &dyn Random) -> WrappedKey {
        let mut nonce = [0; NONCE_LEN];
        random.fill(&mut nonce);
        let mut bytes = vec![WRAPPED_VERSION];
        bytes.extend_from_slice(&nonce);
        let mut ciphertext = data_key.bytes().to_vec();
        let nonce = Nonce::assume_unique_for_key(nonce);
        let encrypted =
            self.cipher().seal_in_place_append_tag(nonce, Aad::from(self.associated(stream)), &mut ciphertext);
        encrypted.expect("32 bytes are far below the cipher's limit");
        bytes.extend_from_slice(&ciphertext);
        WrappedKey { master: self.id.clone(), bytes }
    }

    /// Returns `None` unless this key wrapped `bytes` for `stream`.
    fn open(&self, bytes: &[u8], stream: StreamUid) -> Option<DataKey> {
        let (nonce, ciphertext) = bytes.strip_prefix(&[WRAPPED_VERSION])?.split_at_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let mut ciphertext = ciphertext.to_vec();
        let opened = self.cipher().open_in_place(nonce, Aad::from(self.associated(stream)), &mut ciphertext).ok()?;
        Some(DataKey::new((&*opened).try_into().ok()?))
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.secret).expect("a master key has 32 bytes"))
    }

    fn associated(&self, stream: StreamUid) -> Vec<u8> {
        [PURPOSE, &stream.0.to_be_bytes(), self.id.as_str().as_bytes()].concat()
    }
}

/// The line of an enabled key with a new secret.
fn new_line(id: &str, aliases: &[&str], random: &dyn Random) -> String {
    let secret = base64_simd::STANDARD.encode_to_string(DataKey::random(random).bytes());
    [&["key", id, "enabled", &secret], aliases].concat().join(" ") + "\n"
}

fn is_alias(text: &str) -> bool {
    text.len() > "alias/".len() && text.starts_with("alias/")
}

fn is_id(text: &str) -> bool {
    (1..=ID_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// Extracts the key id or alias from an ARN, ignoring region and account. Source: AWS KMS, the forms of KmsKeyId: an
/// id, `alias/NAME`, `arn:aws:kms:REGION:ACCOUNT:key/ID`, `arn:aws:kms:REGION:ACCOUNT:alias/NAME`.
fn local_name(name: &str) -> &str {
    let mut parts = name.splitn(6, ':');
    let is_arn = parts.next() == Some("arn") && parts.nth(1) == Some("kms");
    match parts.nth(2).filter(|_| is_arn) {
        Some(resource) => resource.strip_prefix("key/").unwrap_or(resource),
        None => name,
    }
}

/// A random UUID. Source: RFC 9562, version 4.
fn new_id(random: &dyn Random) -> String {
    const VERSION: u128 = 0xf << 76;
    const VARIANT: u128 = 0x3 << 62;
    let bits = (random.u128() & !VERSION & !VARIANT) | (0x4 << 76) | (0x2 << 62);
    let hex = format!("{bits:032x}");
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

#[cfg(test)]
mod tests;
