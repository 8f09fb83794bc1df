//! Pauses or resumes balancing.

use crate::commands::checks::Gated;
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;

command! {
    /// Proposed for an operator. Only the planner reads the switch, so begun moves and splits finish. Idempotent.
    #[derive(Copy)]
    pub struct SetBalancing -> Result<Recorded, SetBalancingError> {
        pub is_paused: bool,
    }
}

command_errors! {
    SetBalancingError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
    }
}

impl Gated for SetBalancing {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SetBalancingError> {
        edit.change_groups(|changes| changes.is_paused = self.is_paused);
        Ok(edit.recorded())
    }
}
