//! Authorizes calls on tables and consumer groups, then serves them.

use super::authorized_gateway::AuthorizedGateway;
use super::revocation::Right;
use crate::target::Target;
use crate::{audit, coordination, groups};
use anabranch_coordination::{Command, Query, Reply};
use anabranch_policy::Details;
use anabranch_service::audit::Entry;
use anabranch_service::*;
use anabranch_table::Access;
use anabranch_types::GroupId;
use futures::FutureExt;
use futures::future::BoxFuture;

/// The actions that every call of a worker needs. They include GetRecords, so that a policy that denies reading also
/// ends running workers.
pub(super) const WORKER_ACTIONS: &[&str] = &["JoinConsumerGroup", "GetRecords"];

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

    pub(super) async fn authorize_on_group(
        &self,
        context: &RequestContext,
        actions: &[&str],
        group: &GroupSelector,
    ) -> Result<(), ApiError> {
        let details = Details::of_group(group.name.as_str());
        for action in actions {
            self.authorize_with(context, action, Target::Stream(&group.stream), details).await?;
        }
        Ok(())
    }

    fn audit_group<'a>(&self, context: &'a RequestContext, action: &'a str, group: &GroupSelector) -> Entry<'a> {
        self.gateway.audit(context, action, Target::Stream(&group.stream)).about(&group.name)
    }

    pub(super) async fn kcl_caller<'a>(
        &'a self,
        context: &'a RequestContext,
        table: &str,
    ) -> Result<groups::KclCaller<'a>, ApiError> {
        self.authorize_on_tables(context, &[Access { action: "Scan", table: Some(table), index: None }]).await?;
        self.check_not_restoring()?;
        Ok(groups::KclCaller { gateway: &self.gateway, context, records: self, tables: self })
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
            self.authorize_command(context, &command).await?;
            self.check_not_restoring()?;
            let action = audit::table_change(&command);
            let entry =
                action.as_ref().map(|action| Entry::new(context, action, format!("table/{}", command.first_table())));
            let result =
                coordination::execute(&self.gateway, context, Command::Table(command)).await.and_then(table_result);
            if let Some(entry) = entry {
                entry.finish(audit::table_outcome(&result));
            }
            result
        })
    }

    fn query<'a>(&'a self, context: &'a RequestContext, query: anabranch_table::Query) -> BoxFuture<'a, TableResult> {
        Box::pin(async move {
            self.authorize_on_tables(context, &query.accesses()).await?;
            self.check_not_restoring()?;
            table_result(coordination::query(&self.gateway, context, Query::Table(query.into())).await?)
        })
    }
}

impl ConsumerGroups for AuthorizedGateway {
    fn consume<'a>(&'a self, context: &'a RequestContext, request: Consume) -> Call<'a, GroupEvents> {
        Box::pin(async move {
            self.authorize_on_group(context, WORKER_ACTIONS, &request.group).await?;
            let group = request.group.clone();
            // Joining can create the group, change its lease time and replace a worker.
            let entry = self.audit_group(context, "kinesis:JoinConsumerGroup", &group);
            let events = entry.finish_with(groups::consume(&self.gateway, context, request).await)?;
            Ok(self.revocable(context, group, |group| Right::Work(group), events))
        })
    }

    fn update<'a>(&'a self, context: &'a RequestContext, group: GroupSelector, update: GroupUpdate) -> Call<'a, bool> {
        Box::pin(async move {
            let actions = match update {
                GroupUpdate::Checkpoint(..)
                | GroupUpdate::Renew(_)
                | GroupUpdate::ProlongHandovers(..)
                | GroupUpdate::Leave(_) => WORKER_ACTIONS,
                GroupUpdate::Reset(_) => &["ResetConsumerGroup"],
                GroupUpdate::Delete => &["DeleteConsumerGroup"],
            };
            self.authorize_on_group(context, actions, &group).await?;
            let call = groups::update(&self.gateway, context, &group, update);
            if actions == WORKER_ACTIONS {
                return call.await;
            }
            let action = format!("kinesis:{}", actions[0]);
            let entry = self.audit_group(context, &action, &group);
            entry.finish_with(call.await)
        })
    }

    fn list<'a>(&'a self, context: &'a RequestContext, stream: StreamSelector) -> Call<'a, Vec<GroupSummary>> {
        Box::pin(async move {
            self.authorize_named(context, "ListConsumerGroups", Target::Stream(&stream)).await?;
            groups::list(&self.gateway, context, &stream).await
        })
    }

    fn describe<'a>(
        &'a self,
        context: &'a RequestContext,
        group: GroupSelector,
        detail: GroupDetail,
    ) -> Call<'a, GroupDescription> {
        Box::pin(async move {
            self.authorize_on_group(context, &["DescribeConsumerGroup"], &group).await?;
            groups::describe(&self.gateway, context, &group, detail).await
        })
    }

    fn describe_kcl<'a>(
        &'a self,
        context: &'a RequestContext,
        stream: StreamSelector,
        table: String,
        detail: GroupDetail,
    ) -> Call<'a, GroupDescription> {
        Box::pin(async move {
            self.authorize_with(context, "DescribeConsumerGroup", Target::Stream(&stream), Details::of_group(&table))
                .await?;
            self.authorize_on_tables(context, &[Access { action: "Scan", table: Some(&table), index: None }]).await?;
            groups::describe_kcl(&self.gateway, context, &stream, table, detail).await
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
            self.authorize(context, Operation::ListShards, Target::Stream(&stream)).await?;
            // The writes are authorized again, but a caller should not wait for its rejection.
            self.authorize_on_tables(context, &[Access { action: "PutItem", table: Some(&table), index: None }])
                .await?;
            let caller = self.kcl_caller(context, &table).await?;
            let entry =
                self.gateway.audit(context, "kinesis:ResetKclApplication", Target::Stream(&stream)).about(&table);
            entry.finish_with(caller.reset_kcl(&stream, &table, start).await)
        })
    }
}
