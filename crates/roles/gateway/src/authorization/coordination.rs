//! Authorizes calls on tables and consumer groups, then serves them.

use super::authorized_gateway::AuthorizedGateway;
use crate::target::Target;
use crate::{coordination, groups};
use anabranch_api::*;
use anabranch_coordination::{Command, Query, Reply};
use anabranch_table::Access;
use anabranch_types::GroupId;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use std::sync::Arc;

/// What every call of a worker needs. With GetRecords among them, a policy that denies reading also ends running workers.
const WORKER_ACTIONS: &[&str] = &["JoinConsumerGroup", "GetRecords"];

impl AuthorizedGateway {
    /// Keeps [`crate::Gateway::lag_metrics`] current while `leads` is true of the coordination group, and samples the
    /// metrics of queues. It never returns.
    pub fn measure_lag<'a>(&'a self, leads: &'a (dyn Fn(GroupId) -> bool + Sync)) -> BoxFuture<'a, ()> {
        let queues = crate::queue_records::measure_queues(&self.gateway, leads);
        Box::pin(futures::future::join(groups::measure_lag(&self.gateway, leads), queues).map(drop))
    }

    /// Applies a command of a restore to the coordination group, and creates that group if necessary. The caller must
    /// have authorized it.
    ///
    /// # Errors
    /// `ServiceUnavailable` if it was not applied, and `InternalFailure` if the outcome is unknown.
    pub fn import_coordination<'a>(
        &'a self,
        context: &'a RequestContext,
        command: Command,
    ) -> BoxFuture<'a, Result<Reply, ApiError>> {
        Box::pin(async move { coordination::execute(&self.gateway, context, command).await })
    }

    /// Tables are incomplete during a restore. Consumer groups need no such check, because their streams are hidden.
    fn check_not_restoring(&self) -> Result<(), ApiError> {
        if !self.gateway.view.load().map.is_restoring() {
            return Ok(());
        }
        let remedy = anabranch_catalog::RESTORE_REMEDY;
        Err(messages::not_yet(format!("a backup is being restored; if that has stopped, {remedy}")))
    }

    async fn authorize_on_stream(
        &self,
        context: &RequestContext,
        actions: &[&str],
        stream: &StreamSelector,
    ) -> Result<(), ApiError> {
        for action in actions {
            self.authorize_named(context, action, Target::Stream(stream)).await?;
        }
        Ok(())
    }

    pub(super) fn kcl_caller<'a>(
        &'a self,
        context: &'a RequestContext,
        table: &str,
    ) -> Result<groups::KclCaller<'a>, ApiError> {
        self.authorize_on_tables(context, &[Access { action: "Scan", table: Some(table), index: None }])?;
        self.check_not_restoring()?;
        Ok(groups::KclCaller { gateway: &self.gateway, context, records: self, tables: self })
    }

    fn authorize_on_tables(&self, context: &RequestContext, accesses: &[Access<'_>]) -> Result<(), ApiError> {
        accesses.iter().try_for_each(|access| {
            let index = access.index.map(|index| format!("/index/{index}")).unwrap_or_default();
            let path = access.table.map(|table| format!("table/{table}{index}"));
            self.authorize_action(context, &format!("dynamodb:{}", access.action), path.as_deref())
        })
    }
}

fn table_result(reply: Reply) -> TableResult {
    if let Reply::Table(result) = reply { Ok(result) } else { Err(coordination::unexpected_reply()) }
}

impl TableService for AuthorizedGateway {
    fn execute<'a>(
        &'a self,
        context: &'a RequestContext,
        command: anabranch_table::Command,
    ) -> BoxFuture<'a, TableResult> {
        Box::pin(async move {
            self.authorize_on_tables(context, &command.accesses())?;
            self.check_not_restoring()?;
            table_result(coordination::execute(&self.gateway, context, Command::Table(command)).await?)
        })
    }

    fn query<'a>(&'a self, context: &'a RequestContext, query: anabranch_table::Query) -> BoxFuture<'a, TableResult> {
        Box::pin(async move {
            self.authorize_on_tables(context, &query.accesses())?;
            self.check_not_restoring()?;
            table_result(coordination::query(&self.gateway, context, Query::Table(query.into())).await?)
        })
    }
}

impl ConsumerGroups for AuthorizedGateway {
    fn consume<'a>(&'a self, context: &'a RequestContext, request: Consume) -> Call<'a, GroupEvents> {
        Box::pin(async move {
            self.authorize_on_stream(context, WORKER_ACTIONS, &request.group.stream).await?;
            let caller = Arc::new((self.clone(), context.clone(), request.group.stream.clone()));
            let events = groups::consume(&self.gateway, context, request).await?;
            // A lease can last an hour, so every batch is authorized again.
            let authorized = events.and_then(move |event| {
                let caller = Arc::clone(&caller);
                async move {
                    if let (GroupEvent::Records { .. }, (gateway, context, stream)) = (&event, &*caller) {
                        gateway.authorize_on_stream(context, WORKER_ACTIONS, stream).await?;
                    }
                    Ok(event)
                }
            });
            Ok(authorized.boxed())
        })
    }

    fn update<'a>(&'a self, context: &'a RequestContext, group: GroupSelector, update: GroupUpdate) -> Call<'a, bool> {
        Box::pin(async move {
            let actions = match update {
                GroupUpdate::Checkpoint(..) | GroupUpdate::Renew(_) | GroupUpdate::Leave(_) => WORKER_ACTIONS,
                GroupUpdate::Reset(_) => &["ResetConsumerGroup"],
                GroupUpdate::Delete => &["DeleteConsumerGroup"],
            };
            self.authorize_on_stream(context, actions, &group.stream).await?;
            groups::update(&self.gateway, context, &group, update).await
        })
    }

    fn list<'a>(&'a self, context: &'a RequestContext, stream: StreamSelector) -> Call<'a, Vec<GroupSummary>> {
        Box::pin(async move {
            self.authorize_on_stream(context, &["ListConsumerGroups"], &stream).await?;
            groups::list(&self.gateway, context, &stream).await
        })
    }

    fn describe<'a>(&'a self, context: &'a RequestContext, group: GroupSelector) -> Call<'a, GroupDescription> {
        Box::pin(async move {
            self.authorize_on_stream(context, &["DescribeConsumerGroup"], &group.stream).await?;
            groups::describe(&self.gateway, context, &group).await
        })
    }

    fn describe_kcl<'a>(
        &'a self,
        context: &'a RequestContext,
        stream: StreamSelector,
        table: String,
    ) -> Call<'a, GroupDescription> {
        Box::pin(async move {
            self.authorize_on_stream(context, &["DescribeConsumerGroup"], &stream).await?;
            self.authorize_on_tables(context, &[Access { action: "Scan", table: Some(&table), index: None }])?;
            groups::describe_kcl(&self.gateway, context, &stream, table).await
        })
    }

    fn reset_kcl<'a>(
        &'a self,
        context: &'a RequestContext,
        stream: StreamSelector,
        table: String,
        start: GroupStart,
    ) -> Call<'a, ()> {
        Box::pin(async move {
            self.authorize_on_stream(context, &["ListShards"], &stream).await?;
            // The writes are authorized again, but a caller should not wait for its rejection.
            self.authorize_on_tables(context, &[Access { action: "PutItem", table: Some(&table), index: None }])?;
            self.kcl_caller(context, &table)?.reset_kcl(&stream, &table, start).await
        })
    }
}
