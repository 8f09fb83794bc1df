//! GetItem, BatchGetItem, TransactGetItems, Query and Scan.

use std::collections::BTreeMap;

use anabranch_table::{EncodedItem, Get, Item, Path, Query, Read, Response, Segment, Select};
use serde_json::Value as Json;

use super::{Plan, Scope, item_as, name, skip_statistics};
use crate::error::{Result, invalid};
use crate::expression::{CopyBudget, Expressions, key_conditions};
use crate::input::{FromJson, Params, check_length};
use crate::legacy;
use crate::limits::{MAX_BATCH_GETS, MAX_TRANSACTION_ITEMS};
use crate::output::Output;

pub(super) fn get_item(params: &mut Params, scope: &Scope) -> Result<Plan> {
    skip_statistics(params)?;
    Ok(Plan::query(Query::Get(get(params, scope, &mut CopyBudget::default())?), item_as("Item")))
}

pub(super) fn transact_get_items(params: &mut Params, scope: &Scope) -> Result<Plan> {
    skip_statistics(params)?;
    let mut gets = Vec::new();
    let mut budget = CopyBudget::default();
    for part in params.list::<Params>("TransactItems", 1..=MAX_TRANSACTION_ITEMS)? {
        gets.push(part.read(|part| part.required::<Params>("Get"))?.read(|part| get(part, scope, &mut budget))?);
    }
    Ok(Plan::query(Query::TransactGet(gets), |response, _| {
        let Response::Items(items) = response else { return None };
        let responses = items.into_iter().map(|item| Output::object([("Item", item.into())]));
        Some(Output::object([("Responses", responses.collect())]))
    }))
}

pub(super) fn batch_get_item(params: &mut Params, scope: &Scope) -> Result<Plan> {
    skip_statistics(params)?;
    let requests: BTreeMap<String, Json> = params.required("RequestItems")?;
    let mut gets = Vec::new();
    let mut budget = CopyBudget::default();
    for (table, request) in &requests {
        let table = scope.resolve(table)?;
        Params::from_json(request.clone(), "RequestItems")?.read(|request| {
            let projection = get_projection(request, &mut budget)?;
            let projection_bytes = projection.iter().flatten().map(Path::size).sum();
            for key in request.list::<Item>("Keys", 1..=MAX_BATCH_GETS)? {
                budget.spend(projection_bytes)?;
                gets.push(Get { table: table.clone(), key, projection: projection.clone() });
            }
            Ok(())
        })?;
    }
    check_length("RequestItems", gets.len(), 1..=MAX_BATCH_GETS)?;
    Ok(Plan::query(Query::BatchGet(gets), |response, _| render_batch(requests, response)))
}

/// Assigns the results to their tables, and returns the requests that have no result as they were sent.
fn render_batch(requests: BTreeMap<String, Json>, response: Response) -> Option<Output> {
    let Response::Items(items) = response else { return None };
    let mut results = items.into_iter();
    let mut responses = Vec::new();
    let mut unprocessed = Vec::new();
    for (table, mut request) in requests {
        let keys = request.get_mut("Keys")?.as_array_mut()?;
        let found: Vec<_> = results.by_ref().take(keys.len()).collect();
        keys.drain(..found.len());
        responses.push((table.clone(), found.into_iter().flatten().collect()));
        if !keys.is_empty() {
            unprocessed.push((table, Output::plain(request)));
        }
    }
    Some(Output::object([("Responses", Output::object(responses)), ("UnprocessedKeys", Output::object(unprocessed))]))
}

pub(super) fn query(params: &mut Params, scope: &Scope) -> Result<Plan> {
    Expressions::with(params, &mut CopyBudget::default(), |params, expressions| {
        let read = read(params, scope, expressions, "QueryFilter")?;
        let condition = expressions.condition(params, "KeyConditionExpression")?.or(legacy::key_condition(params)?);
        let keys = key_conditions(condition.ok_or_else(|| {
            invalid!("Either the KeyConditions or KeyConditionExpression parameter must be specified in the request.")
        })?)?;
        let forward = params.optional("ScanIndexForward")?.unwrap_or(true);
        Ok(Plan::query(Query::Partition { read, keys, forward }, render_page))
    })
}

pub(super) fn scan(params: &mut Params, scope: &Scope) -> Result<Plan> {
    let segment = match (params.integer("Segment", 0..=999_999)?, params.integer("TotalSegments", 1..=1_000_000)?) {
        (Some(index), Some(total)) => Some(Segment { index, total }),
        (None, None) => None,
        _ => return Err(invalid!("The Segment and TotalSegments parameters must be specified together")),
    };
    Expressions::with(params, &mut CopyBudget::default(), |params, expressions| {
        Ok(Plan::query(Query::Scan(read(params, scope, expressions, "ScanFilter")?, segment), render_page))
    })
}

fn get(params: &mut Params, scope: &Scope, budget: &mut CopyBudget) -> Result<Get> {
    Ok(Get { table: scope.table(params)?, key: params.required("Key")?, projection: get_projection(params, budget)? })
}

/// Reads the options of a read by key. `ConsistentRead` has no effect, since every read is consistent.
fn get_projection(params: &mut Params, budget: &mut CopyBudget) -> Result<Option<Vec<Path>>> {
    params.optional::<bool>("ConsistentRead")?;
    Expressions::with(params, budget, projection)
}

fn projection(params: &mut Params, expressions: &mut Expressions<'_>) -> Result<Option<Vec<Path>>> {
    Ok(expressions.projection(params)?.or(legacy::projection(params)?))
}

fn read(params: &mut Params, scope: &Scope, expressions: &mut Expressions<'_>, legacy_filter: &str) -> Result<Read> {
    skip_statistics(params)?;
    let index = params.if_present("IndexName", name)?;
    let choices = ["ALL_ATTRIBUTES", "ALL_PROJECTED_ATTRIBUTES", "SPECIFIC_ATTRIBUTES", "COUNT"];
    let select = match (params.choice("Select", &choices)?, projection(params, expressions)?) {
        (None | Some("SPECIFIC_ATTRIBUTES"), Some(paths)) => Select::Paths(paths),
        (Some("ALL_ATTRIBUTES"), None) => Select::All,
        (Some("COUNT"), None) => Select::Count,
        (Some("SPECIFIC_ATTRIBUTES"), None) => {
            return Err(invalid!("Select SPECIFIC_ATTRIBUTES requires ProjectionExpression or AttributesToGet"));
        }
        (Some(other), Some(_)) => {
            return Err(invalid!("Select {other} cannot be combined with ProjectionExpression or AttributesToGet"));
        }
        (Some(_), None) if index.is_none() => {
            return Err(invalid!("ALL_PROJECTED_ATTRIBUTES can be used only when Querying using an IndexName"));
        }
        (_, None) => Select::Projected,
    };
    Ok(Read {
        table: scope.table(params)?,
        index,
        filter: expressions.condition(params, "FilterExpression")?.or(legacy::condition(params, legacy_filter)?),
        select,
        limit: params.integer("Limit", 1..=i32::MAX.unsigned_abs())?,
        start_after: params.optional("ExclusiveStartKey")?,
        consistent: params.or_default("ConsistentRead")?,
    })
}

fn render_page(response: Response, _: &Scope) -> Option<Output> {
    let Response::Page(page) = response else { return None };
    Some(Output::object([
        ("Items", page.items.map(Output::from_iter).into()),
        ("Count", Output::plain(page.count)),
        ("ScannedCount", Output::plain(page.scanned)),
        ("LastEvaluatedKey", page.last_key.as_ref().map(EncodedItem::new).into()),
    ]))
}
