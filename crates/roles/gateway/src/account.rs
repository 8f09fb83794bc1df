//! Operations on an account's settings and limits.

mod describe_account_settings;
mod describe_limits;
mod settings;
mod update_account_settings;

pub(crate) use describe_account_settings::describe_account_settings;
pub(crate) use describe_limits::describe_limits;
pub(crate) use update_account_settings::update_account_settings;
