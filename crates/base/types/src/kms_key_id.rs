//! The identifier of a stream's master key.

use std::fmt;
use std::sync::Arc;

/// A key's id, ARN or alias, as the client wrote it: 1 to 2,048 Unicode characters. Source: AWS API
/// model, shape KmsKeyId. Never the key itself.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KmsKeyId(Arc<str>);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a key id must have 1 to {} characters, not {characters}", KmsKeyId::CHARACTERS_MAX)]
pub struct InvalidKmsKeyId {
    /// The number of characters in the rejected text.
    pub characters: usize,
}

impl KmsKeyId {
    pub const CHARACTERS_MAX: usize = 2_048;

    /// # Errors
    /// [`InvalidKmsKeyId`] when `id` is empty or too long.
    pub fn new(id: &str) -> Result<Self, InvalidKmsKeyId> {
        let characters = id.chars().count();
        let fits = (1..=Self::CHARACTERS_MAX).contains(&characters);
        if fits { Ok(KmsKeyId(id.into())) } else { Err(InvalidKmsKeyId { characters }) }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for KmsKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_count_characters_not_bytes() {
        assert_eq!(KmsKeyId::new(&"é".repeat(2_048)).map(|id| id.as_str().len()), Ok(4_096));
        assert_eq!(KmsKeyId::new(&"é".repeat(2_049)), Err(InvalidKmsKeyId { characters: 2_049 }));
        assert_eq!(KmsKeyId::new(""), Err(InvalidKmsKeyId { characters: 0 }));
    }
}
