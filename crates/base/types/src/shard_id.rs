//! Shard ids: `shardId-` and twelve decimal digits.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A shard of a stream, numbered in order of creation from 0. Source: AWS API reference;
/// the KPL parses the digits, the KCL checks them against the low 32 bits it finds in
/// sequence numbers, so the number is 32 bits wide.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ShardId(pub u32);

/// The text is not a valid shard id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a shard id must be `shardId-` followed by twelve digits")]
pub struct InvalidShardId;

impl ShardId {
    /// Parses `shardId-000000000012`. Also accepts `12`, alone or after any word and a hyphen. Source: recorded
    /// responses of the service.
    ///
    /// # Errors
    /// [`InvalidShardId`] if the text has other characters or the number exceeds 2^31-1.
    pub fn parse(text: &str) -> Result<Self, InvalidShardId> {
        let digits = text.split_once('-').map_or(text, |(_, digits)| digits);
        if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(InvalidShardId);
        }
        match digits.parse::<u32>() {
            Ok(number) if number < 1 << 31 => Ok(ShardId(number)),
            _ => Err(InvalidShardId),
        }
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Formatted manually for speed, because a put response has a shard id for each record.
        let mut text = *b"shardId-000000000000";
        let mut rest = self.0;
        for digit in text[8..].iter_mut().rev() {
            *digit = b'0' + (rest % 10) as u8;
            rest /= 10;
        }
        f.write_str(std::str::from_utf8(&text).expect("it is ASCII"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_id_reads_back_as_it_prints() {
        let id = ShardId(4_211);
        assert_eq!(id.to_string(), "shardId-000000004211");
        assert_eq!(ShardId::parse(&id.to_string()), Ok(id));
    }

    #[test]
    fn only_the_number_counts() {
        for text in ["7", "-7", "shardId-7", "shard-0", "a-00002147483647"] {
            let number = text.rsplit('-').next().and_then(|digits| digits.parse().ok()).expect("a number");
            assert_eq!(ShardId::parse(text), Ok(ShardId(number)), "{text}");
        }
    }

    #[test]
    fn invalid_shard_ids_are_rejected() {
        for bad in ["", "shardId-", "shardId-x", "shardId-+1", "a-b-1", "ABKLFD8", "2.14E4", "shardId-2147483648"] {
            assert_eq!(ShardId::parse(bad), Err(InvalidShardId), "{bad}");
        }
    }
}
