//! Decides what a processor's checkpoint means, by KCL's rules.

use crate::protocol::{Checkpoint, CheckpointError};
use anabranch_client::Position;

/// What a valid checkpoint stores.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Nothing,
    Record(Position),
    ShardEnd,
}

/// The range in which a checkpoint must lie. Both ends always have a sub-sequence number.
#[derive(Debug, Default)]
pub(crate) struct CheckpointRange {
    stored: Option<Position>,
    delivered: Option<Position>,
    /// The checkpoint that covers `delivered`. It names a whole record where it can.
    delivered_checkpoint: Option<Position>,
    /// Whether the processor has received `shardEnded`.
    pub has_ended: bool,
}

fn with_part(position: &Position) -> Position {
    Position::new(position.sequence_number.clone(), position.sub_sequence_number.or(Some(0)))
}

impl CheckpointRange {
    pub fn new(checkpoint: Option<&Position>) -> Self {
        let stored = checkpoint.map(with_part);
        let delivered_checkpoint = checkpoint.cloned();
        CheckpointRange { delivered: stored.clone(), stored, delivered_checkpoint, has_ended: false }
    }

    /// Notes the last record of a batch.
    pub fn deliver(&mut self, checkpoint: Position, sub_sequence_number: u64) {
        self.delivered = Some(Position::new(checkpoint.sequence_number.clone(), Some(sub_sequence_number)));
        self.delivered_checkpoint = Some(checkpoint);
    }

    /// Notes a stored checkpoint.
    pub fn store(&mut self, position: &Position) {
        self.stored = Some(with_part(position));
    }

    pub fn resolve(&self, request: &Checkpoint) -> Result<Target, CheckpointError> {
        let position = match request.sequence_number.as_deref() {
            None => self.delivered.clone(),
            Some("SHARD_END") if self.has_ended => self.delivered.clone(),
            Some("TRIM_HORIZON" | "LATEST" | "AT_TIMESTAMP") if self.stored.is_none() => None,
            // A sequence number alone means the first part of an aggregated record.
            Some(number) if !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()) => {
                Some(Position::new(number, request.sub_sequence_number.or(Some(0))))
            }
            Some(_) => return Err(CheckpointError::OutOfRange),
        };
        if position < self.stored || position > self.delivered {
            Err(CheckpointError::OutOfRange)
        } else if position != self.delivered {
            Ok(position.map_or(Target::Nothing, Target::Record))
        } else if self.has_ended {
            Ok(Target::ShardEnd)
        } else {
            Ok(self.delivered_checkpoint.clone().map_or(Target::Nothing, Target::Record))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn resolve(progress: &CheckpointRange, number: Option<&str>, part: Option<u64>) -> Result<Target, CheckpointError> {
        progress.resolve(&Checkpoint { sequence_number: number.map(str::to_owned), sub_sequence_number: part })
    }

    #[test]
    fn a_checkpoint_without_a_number_covers_what_was_delivered() {
        let mut progress = CheckpointRange::new(None);
        assert_eq!(resolve(&progress, None, None), Ok(Target::Nothing));
        progress.deliver(Position::new("20", None), 3);
        assert_eq!(resolve(&progress, None, None), Ok(Target::Record(Position::new("20", None))));
        assert_eq!(resolve(&progress, Some("20"), None), Ok(Target::Record(Position::new("20", Some(0)))));
        for number in ["SHARD_END", "", "1x"] {
            assert_eq!(resolve(&progress, Some(number), None), Err(CheckpointError::OutOfRange));
        }
    }

    #[test]
    fn only_a_checkpoint_at_the_last_record_ends_a_shard() {
        let mut progress = CheckpointRange::new(None);
        progress.has_ended = true;
        assert_eq!(resolve(&progress, None, None), Ok(Target::ShardEnd));
        progress.deliver(Position::new("20", None), 0);
        for number in [None, Some("20"), Some("SHARD_END")] {
            assert_eq!(resolve(&progress, number, None), Ok(Target::ShardEnd));
        }
        assert_eq!(resolve(&progress, Some("9"), None), Ok(Target::Record(Position::new("9", Some(0)))));
    }

    proptest! {
        #![proptest_config(crate::seeded())]

        #[test]
        fn a_checkpoint_lies_between_the_stored_one_and_the_last_record(number in 7..13u64, part in 0..5u64) {
            let mut progress = CheckpointRange::new(Some(&Position::new("8", Some(2))));
            progress.deliver(Position::new("11", Some(3)), 3);
            let number_text = number.to_string();
            let is_valid = ((8, 2)..=(11, 3)).contains(&(number, part));
            let expected = is_valid.then(|| Target::Record(Position::new(number_text.as_str(), Some(part))));
            prop_assert_eq!(resolve(&progress, Some(&number_text), Some(part)).ok(), expected);
        }
    }
}
