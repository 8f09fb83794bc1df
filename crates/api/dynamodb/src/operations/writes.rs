//! PutItem, UpdateItem, DeleteItem, BatchWriteItem and TransactWriteItems.

use std::collections::BTreeMap;

use anabranch_table::{Command, ReturnValues, Write, WriteAction};

use super::{Plan, Scope, item_as, skip_statistics};
use crate::error::{Result, invalid};
use crate::expression::{CopyBudget, Expressions};
use crate::input::{Params, check_length, missing, unsupported};
use crate::legacy;
use crate::limits::{MAX_BATCH_WRITES, MAX_TRANSACTION_ITEMS};
use crate::output::Output;

pub(super) fn put_item(params: &mut Params, scope: &Scope) -> Result<Plan> {
    single("Put", params, scope)
}

pub(super) fn update_item(params: &mut Params, scope: &Scope) -> Result<Plan> {
    single("Update", params, scope)
}

pub(super) fn delete_item(params: &mut Params, scope: &Scope) -> Result<Plan> {
    single("Delete", params, scope)
}

pub(super) fn batch_write_item(params: &mut Params, scope: &Scope) -> Result<Plan> {
    skip_statistics(params)?;
    let mut writes = Vec::new();
    for (table, requests) in params.required::<BTreeMap<String, Vec<Params>>>("RequestItems")? {
        check_length("RequestItems", requests.len(), 1..=MAX_BATCH_WRITES)?;
        let table = scope.resolve(&table)?;
        for request in requests {
            let (kind, request) = request.into_variant::<Params>("WriteRequest")?;
            let action = request.read(|request| match kind.as_str() {
                "PutRequest" => request.required("Item").map(WriteAction::Put),
                "DeleteRequest" => request.required("Key").map(WriteAction::Delete),
                other => Err(unsupported(other)),
            })?;
            writes.push(Write { table: table.clone(), action, condition: None, return_old_on_failure: false });
        }
    }
    check_length("RequestItems", writes.len(), 1..=MAX_BATCH_WRITES)?;
    Ok(Plan::command(Command::BatchWrite(writes), |_, _| Some(Output::object([("UnprocessedItems", Output::empty())]))))
}

pub(super) fn transact_write_items(params: &mut Params, scope: &Scope) -> Result<Plan> {
    skip_statistics(params)?;
    let token = params.if_present("ClientRequestToken", |params, name| params.text(name, 1..=36))?;
    let mut writes = Vec::new();
    let mut budget = CopyBudget::default();
    for part in params.list::<Params>("TransactItems", 1..=MAX_TRANSACTION_ITEMS)? {
        let (kind, part) = part.into_variant::<Params>("TransactWriteItem")?;
        for (needs, expression) in [("Update", "UpdateExpression"), ("ConditionCheck", "ConditionExpression")] {
            if kind == needs && !part.has(expression) {
                return Err(missing(expression));
            }
        }
        writes.push(part.read(|part| write(&kind, part, scope, &mut budget))?);
    }
    Ok(Plan::command(Command::TransactWrite { writes, token }, |_, _| Some(Output::empty())))
}

fn single(kind: &str, params: &mut Params, scope: &Scope) -> Result<Plan> {
    skip_statistics(params)?;
    let returned = match params.choice("ReturnValues", &["NONE", "ALL_OLD", "UPDATED_OLD", "ALL_NEW", "UPDATED_NEW"])? {
        None | Some("NONE") => ReturnValues::None,
        Some("ALL_OLD") => ReturnValues::AllOld,
        Some(_) if kind != "Update" => return Err(invalid!("ReturnValues can only be ALL_OLD or NONE")),
        Some("UPDATED_OLD") => ReturnValues::UpdatedOld,
        Some("ALL_NEW") => ReturnValues::AllNew,
        Some(_) => ReturnValues::UpdatedNew,
    };
    let write = write(kind, params, scope, &mut CopyBudget::default())?;
    Ok(Plan::command(Command::Write(Box::new(write), returned), item_as("Attributes")))
}

/// Compiles one write. `kind` is its name in a transaction.
fn write(kind: &str, params: &mut Params, scope: &Scope, budget: &mut CopyBudget) -> Result<Write> {
    Expressions::with(params, budget, |params, expressions| {
        let table = scope.table(params)?;
        let action = match kind {
            "Put" => WriteAction::Put(params.required("Item")?),
            "Update" => {
                let updates = expressions.updates(params)?.map_or_else(|| legacy::updates(params), Ok)?;
                WriteAction::Update(params.required("Key")?, updates)
            }
            "Delete" => WriteAction::Delete(params.required("Key")?),
            "ConditionCheck" => WriteAction::Check(params.required("Key")?),
            other => return Err(unsupported(other)),
        };
        let condition =
            expressions.condition(params, "ConditionExpression")?.or(legacy::condition(params, "Expected")?);
        let on_failure = params.choice("ReturnValuesOnConditionCheckFailure", &["ALL_OLD", "NONE"])?;
        Ok(Write { table, action, condition, return_old_on_failure: on_failure == Some("ALL_OLD") })
    })
}
