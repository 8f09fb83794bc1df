//! The operations on a table's tags, time to live and backup setting.

use std::collections::BTreeMap;

use anabranch_table::limits::MAX_TAGS;
use anabranch_table::{Command, Query, Response, TableChange, TableDefinition};
use serde_json::{Value as Json, json};

use super::{Plan, Scope};
use crate::error::{Result, invalid};
use crate::input::Params;
use crate::output::Output;

pub(super) fn tag_resource(params: &mut Params, scope: &Scope) -> Result<Plan> {
    let table = resource(params, scope)?;
    Ok(change(table, TableChange::Tag(tags(params.list("Tags", 1..=MAX_TAGS)?)?), |_| json!({})))
}

pub(super) fn untag_resource(params: &mut Params, scope: &Scope) -> Result<Plan> {
    let table = resource(params, scope)?;
    Ok(change(table, TableChange::Untag(params.list("TagKeys", 1..=MAX_TAGS)?), |_| json!({})))
}

pub(super) fn list_tags_of_resource(params: &mut Params, scope: &Scope) -> Result<Plan> {
    let render = |table: TableDefinition| json!({"Tags": Json::from_iter(table.tags.iter().map(|(key, value)| json!({"Key": key, "Value": value})))});
    Ok(Plan::query(Query::ListTags(resource(params, scope)?), from_definition(render)))
}

pub(super) fn update_time_to_live(params: &mut Params, scope: &Scope) -> Result<Plan> {
    let table = scope.table(params)?;
    params.required::<Params>("TimeToLiveSpecification")?.read(|params| {
        let attribute = params.text("AttributeName", 1..=255)?;
        let enabled = params.required("Enabled")?;
        let echo = json!({"TimeToLiveSpecification": {"AttributeName": attribute, "Enabled": enabled}});
        Ok(change(table, TableChange::TimeToLive(attribute, enabled), |_| echo))
    })
}

pub(super) fn describe_time_to_live(params: &mut Params, scope: &Scope) -> Result<Plan> {
    let render = |TableDefinition { time_to_live, .. }| json!({"TimeToLiveDescription": {"TimeToLiveStatus": status(&time_to_live), "AttributeName": time_to_live}});
    Ok(Plan::query(Query::DescribeTimeToLive(scope.table(params)?), from_definition(render)))
}

pub(super) fn update_continuous_backups(params: &mut Params, scope: &Scope) -> Result<Plan> {
    let table = scope.table(params)?;
    params.required::<Params>("PointInTimeRecoverySpecification")?.read(|params| {
        let days = params.integer("RecoveryPeriodInDays", 1..=35)?.unwrap_or(35);
        let enabled: bool = params.required("PointInTimeRecoveryEnabled")?;
        Ok(change(table, TableChange::RecoveryPeriod(enabled.then_some(days)), describe_backups))
    })
}

pub(super) fn describe_continuous_backups(params: &mut Params, scope: &Scope) -> Result<Plan> {
    Ok(Plan::query(Query::DescribeContinuousBackups(scope.table(params)?), from_definition(describe_backups)))
}

pub(super) fn tags(list: Vec<Params>) -> Result<BTreeMap<String, String>> {
    let tag = |tag: &mut Params| Ok((tag.text("Key", 1..=128)?, tag.text("Value", 0..=256)?));
    list.into_iter().map(|params| params.read(tag)).collect()
}

fn resource(params: &mut Params, scope: &Scope) -> Result<String> {
    match params.required::<String>("ResourceArn")? {
        arn if arn.starts_with("arn:") => scope.resolve(&arn),
        other => Err(invalid!("Invalid TableArn: Invalid ResourceArn provided as input {other:.255}")),
    }
}

fn change(table: String, change: TableChange, render: impl FnOnce(TableDefinition) -> Json + Send + 'static) -> Plan {
    Plan::command(Command::ChangeTable(table, vec![change]), from_definition(render))
}

fn from_definition(render: impl FnOnce(TableDefinition) -> Json) -> impl FnOnce(Response, &Scope) -> Option<Output> {
    |response, _| {
        if let Response::Table(table) = response { Some(Output::plain(render(table.definition))) } else { None }
    }
}

fn describe_backups(TableDefinition { recovery_period, .. }: TableDefinition) -> Json {
    json!({"ContinuousBackupsDescription": {
        "ContinuousBackupsStatus": "ENABLED",
        "PointInTimeRecoveryDescription": {
            "PointInTimeRecoveryStatus": status(&recovery_period),
            "RecoveryPeriodInDays": recovery_period,
        },
    }})
}

fn status<T>(setting: &Option<T>) -> &'static str {
    if setting.is_some() { "ENABLED" } else { "DISABLED" }
}
