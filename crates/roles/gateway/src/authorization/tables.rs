//! Authorizes access to tables, whose tags are in the coordination group instead of this node's view.

use super::authorized_gateway::AuthorizedGateway;
use crate::coordination;
use crate::target::Found;
use anabranch_coordination::{Query, Reply};
use anabranch_policy::Details;
use anabranch_service::{ApiError, RequestContext};
use anabranch_table::{Access, Command, Query as TableQuery, Response, TableChange, TableError};
use anabranch_types::{TagKey, TagValue, Tags};
use std::collections::{BTreeMap, BTreeSet};

impl AuthorizedGateway {
    pub(super) async fn authorize_command(&self, context: &RequestContext, command: &Command) -> Result<(), ApiError> {
        let mut added = if let Command::CreateTable(table) = command { typed(&table.tags) } else { Tags::new() };
        let mut removed = BTreeSet::new();
        if let Command::ChangeTable(_, changes) = command {
            for change in changes {
                match change {
                    TableChange::Tag(tags) => added.extend(typed(tags)),
                    TableChange::Untag(keys) => removed.extend(keys.iter().filter_map(|key| TagKey::new(key).ok())),
                    _ => {}
                }
            }
        }
        let details = Details { removed_tags: Some(&removed), ..Details::adding(&added) };
        for access in command.accesses() {
            self.authorize_access(context, &access, details).await?;
        }
        Ok(())
    }

    pub(super) async fn authorize_on_tables(
        &self,
        context: &RequestContext,
        accesses: &[Access<'_>],
    ) -> Result<(), ApiError> {
        for access in accesses {
            self.authorize_access(context, access, Details::default()).await?;
        }
        Ok(())
    }

    /// The call must be allowed both without the table's tags and with them. Release 0.2.0 saw no tags, and an upgrade
    /// must not turn a tag that any user may have set into a grant.
    async fn authorize_access(
        &self,
        context: &RequestContext,
        access: &Access<'_>,
        details: Details<'_>,
    ) -> Result<(), ApiError> {
        let identity = self.identify(context)?;
        let action = format!("dynamodb:{}", access.action);
        let Some(table) = access.table else {
            return self.evaluate(context, &action, &identity, &Found::Account, details);
        };

        let index = access.index.map(|index| format!("/index/{index}")).unwrap_or_default();
        let path = format!("table/{table}{index}");
        self.evaluate(context, &action, &identity, &Found::Other(&path), details)?;

        let of_session = context.principal.session.as_ref().and_then(|session| session.policy.as_ref());
        let own = identity.policies.as_deref().unwrap_or_default();
        if !own.iter().chain(of_session).any(|policy| policy.tests_resource_tags(&action)) {
            return Ok(());
        }
        let tags = self.table_tags(context, table).await?;
        self.evaluate(context, &action, &identity, &Found::Table { path: &path, tags: &tags }, details)
    }

    async fn table_tags(&self, context: &RequestContext, table: &str) -> Result<Tags, ApiError> {
        let query = Query::Table(TableQuery::ListTags(table.to_owned()).into());
        match coordination::query(&self.gateway, context, query).await? {
            Reply::Table(Ok(Response::Table(table))) => Ok(typed(&table.definition.tags)),
            Reply::Table(Err(TableError::TableNotFound(_))) => Ok(Tags::new()),
            _ => Err(coordination::unexpected_reply()),
        }
    }
}

/// No tag is lost, because the DynamoDB API enforces the same lengths.
fn typed(tags: &BTreeMap<String, String>) -> Tags {
    tags.iter().filter_map(|(key, value)| Some((TagKey::new(key).ok()?, TagValue::new(value).ok()?))).collect()
}
