//! The checker accepts valid histories, and names the rule that an invalid one breaks.

mod calls;
mod coordination;
mod histories;
mod queue;
