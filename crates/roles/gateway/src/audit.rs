//! Names the resources of calls for the audit log.

use crate::gateway::Gateway;
use crate::target::{Found, Target};
use anabranch_service::audit::{Entry, Outcome};
use anabranch_service::{ErrorCode, RequestContext, TableResult};
use anabranch_table::{Command, TableError};

impl Gateway {
    /// Starts the line of a call. Call it before the change, which may delete the names.
    pub(crate) fn audit<'a>(&self, context: &'a RequestContext, action: &'a str, target: Target<'_>) -> Entry<'a> {
        entry(context, action, &target.find(context, &self.view.load().map).unwrap_or(Found::Account))
    }
}

pub(crate) fn entry<'a>(context: &'a RequestContext, action: &'a str, found: &Found<'_>) -> Entry<'a> {
    let entry = Entry::new(context, action, found.path().unwrap_or_else(|| "*".to_owned()));
    match found {
        // The ARN of a queue or a channel has only an id.
        Found::Attachment { found: Some((map, attachment)), .. } => {
            entry.about(format_args!("{} of stream {}", attachment.name, map.stream.name))
        }
        _ => entry,
    }
}

/// The action of a command that changes a table, or `None` if it only writes items.
pub(crate) fn table_change(command: &Command) -> Option<String> {
    match command {
        Command::Write(..) | Command::BatchWrite(_) | Command::TransactWrite { .. } => None,
        Command::CreateTable(_) | Command::ChangeTable(..) | Command::DeleteTable(_) => {
            command.accesses().first().map(|access| format!("dynamodb:{}", access.action))
        }
    }
}

pub(crate) fn table_outcome(result: &TableResult) -> Outcome<'static> {
    let code = match result {
        Ok(Ok(_)) => return Outcome::Succeeded,
        Err(error) => return Outcome::of_error(error),
        Ok(Err(TableError::TableNotFound(_) | TableError::IndexNotFound(_))) => ErrorCode::ResourceNotFound,
        Ok(Err(TableError::TableExists(_))) => ErrorCode::ResourceInUse,
        Ok(Err(TableError::LimitExceeded(_))) => ErrorCode::LimitExceeded,
        Ok(Err(_)) => ErrorCode::Validation,
    };
    Outcome::Failed(code.name())
}
