//! CreateTable, UpdateTable, DeleteTable, DescribeTable and ListTables.

use std::collections::BTreeMap;

use anabranch_table::{
    Command, IndexDefinition, IndexProjection, KeySchema, Query, Response, TableChange, TableDefinition,
    TableDescription, Throughput, ValueType,
};
use serde_json::{Value as Json, json};

use super::{Plan, Scope, name, settings};
use crate::error::{Error, Result, invalid, invalid_parameter};
use crate::input::{FromJson, Params, check_length, constraint, missing, unsupported};
use crate::output::Output;

pub(super) fn create_table(params: &mut Params, scope: &Scope) -> Result<Plan> {
    skip_unsupported(params)?;
    let mut indexes = Vec::new();
    for (parameter, local) in [("LocalSecondaryIndexes", true), ("GlobalSecondaryIndexes", false)] {
        for entry in params.or_default::<Vec<Params>>(parameter)? {
            indexes.push(entry.read(|entry| index(entry, local))?);
        }
    }
    let definition = TableDefinition {
        name: scope.table(params)?,
        attributes: attribute_types(params)?,
        key: params.required("KeySchema")?,
        indexes,
        throughput: billing(params)?,
        deletion_protection: params.or_default("DeletionProtectionEnabled")?,
        tags: settings::tags(params.or_default("Tags")?)?,
        ..TableDefinition::default()
    };
    Ok(Plan::command(Command::CreateTable(definition), description_as("TableDescription", "ACTIVE")))
}

pub(super) fn update_table(params: &mut Params, scope: &Scope) -> Result<Plan> {
    skip_unsupported(params)?;
    let table = scope.table(params)?;
    let types = attribute_types(params)?;
    let mut changes =
        Vec::from_iter(params.optional("DeletionProtectionEnabled")?.map(TableChange::DeletionProtection));
    let must_be_provisioned =
        (params.has("ProvisionedThroughput") && !params.has("BillingMode")).then(|| table.clone());
    if params.has("BillingMode") || params.has("ProvisionedThroughput") {
        changes.push(TableChange::Throughput(billing(params)?));
    }
    let updates: Vec<Params> = params.or_default("GlobalSecondaryIndexUpdates")?;
    check_length("GlobalSecondaryIndexUpdates", updates.len(), 0..=anabranch_table::limits::MAX_GLOBAL_INDEXES)?;
    for update in updates {
        let (kind, update) = update.into_variant::<Params>("GlobalSecondaryIndexUpdate")?;
        changes.push(update.read(|update| match kind.as_str() {
            "Create" => Ok(TableChange::CreateIndex(index(update, false)?, types.clone())),
            "Delete" => Ok(TableChange::DeleteIndex(name(update, "IndexName")?)),
            "Update" => {
                Ok(TableChange::IndexThroughput(name(update, "IndexName")?, update.required("ProvisionedThroughput")?))
            }
            other => Err(unsupported(other)),
        })?);
    }
    let plan = Plan::command(Command::ChangeTable(table, changes), description_as("TableDescription", "ACTIVE"));
    Ok(Plan { must_be_provisioned, ..plan })
}

pub(super) fn delete_table(params: &mut Params, scope: &Scope) -> Result<Plan> {
    Ok(Plan::command(Command::DeleteTable(scope.table(params)?), description_as("TableDescription", "DELETING")))
}

pub(super) fn describe_table(params: &mut Params, scope: &Scope) -> Result<Plan> {
    Ok(Plan::query(Query::DescribeTable(scope.table(params)?), description_as("Table", "ACTIVE")))
}

pub(super) fn list_tables(params: &mut Params, _: &Scope) -> Result<Plan> {
    let after = params.if_present("ExclusiveStartTableName", name)?;
    let limit = params.integer("Limit", 1..=100)?.unwrap_or(100);
    Ok(Plan::query(Query::ListTables { after, limit }, |response, _| {
        let Response::TableNames(names, more) = response else { return None };
        Some(Output::plain(json!({"TableNames": names, "LastEvaluatedTableName": names.last().filter(|_| more)})))
    }))
}

/// Accepts the defaults of unsupported features, and any `SSESpecification`, which some libraries always enable.
fn skip_unsupported(params: &mut Params) -> Result<()> {
    if let Some(mut specification) = params.optional::<Params>("StreamSpecification")?
        && specification.or_default("StreamEnabled")?
    {
        return Err(unsupported("StreamSpecification"));
    }
    params.optional::<Params>("SSESpecification")?;
    params.choice("TableClass", &["STANDARD"]).map(drop)
}

fn attribute_types(params: &mut Params) -> Result<BTreeMap<String, ValueType>> {
    let definitions: Vec<Params> = params.or_default("AttributeDefinitions")?;
    // A table with all its indexes has fewer key attributes than this.
    check_length("AttributeDefinitions", definitions.len(), 0..=100)?;
    let mut types = BTreeMap::new();
    for definition in definitions {
        definition.read(|definition| {
            let found = definition.choice("AttributeType", &["S", "N", "B"])?.and_then(ValueType::from_descriptor);
            let found = found.ok_or_else(|| missing("AttributeType"))?;
            match types.insert(definition.text("AttributeName", 1..=255)?, found) {
                Some(_) => Err(invalid!("Cannot have two attributes with the same name")),
                None => Ok(()),
            }
        })?;
    }
    Ok(types)
}

fn billing(params: &mut Params) -> Result<Option<Throughput>> {
    let on_demand = params.choice("BillingMode", &["PROVISIONED", "PAY_PER_REQUEST"])? == Some("PAY_PER_REQUEST");
    match (on_demand, params.optional("ProvisionedThroughput")?) {
        (true, Some(_)) => Err(throughput_on_demand()),
        (false, None) => Err(invalid_parameter!(
            "ReadCapacityUnits and WriteCapacityUnits must both be specified when BillingMode is PROVISIONED"
        )),
        (_, throughput) => Ok(throughput),
    }
}

pub(crate) fn throughput_on_demand() -> Error {
    invalid_parameter!(
        "Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is PAY_PER_REQUEST"
    )
}

fn index(params: &mut Params, local: bool) -> Result<IndexDefinition> {
    Ok(IndexDefinition {
        name: name(params, "IndexName")?,
        local,
        key: params.required("KeySchema")?,
        projection: params.required("Projection")?,
        throughput: if local { None } else { params.optional("ProvisionedThroughput")? },
    })
}

impl FromJson for Throughput {
    fn from_json(json: Json, name: &str) -> Result<Self> {
        let units = |params: &mut Params, name| match params.required::<i64>(name)? {
            units @ 1.. => Ok(units.unsigned_abs()),
            _ => Err(constraint(name, "have value greater than or equal to 1")),
        };
        Params::from_json(json, name)?.read(|params| {
            Ok(Throughput { read: units(params, "ReadCapacityUnits")?, write: units(params, "WriteCapacityUnits")? })
        })
    }
}

impl FromJson for KeySchema {
    fn from_json(json: Json, name: &str) -> Result<Self> {
        let element = |params: Params| {
            params.read(|params| {
                Ok((params.choice("KeyType", &["HASH", "RANGE"])?, params.text("AttributeName", 1..=255)?))
            })
        };
        match &Vec::<Params>::from_json(json, name)?.into_iter().map(element).collect::<Result<Vec<_>>>()?[..] {
            [(Some("HASH"), partition)] => Ok(KeySchema { partition: partition.clone(), sort: None }),
            [(Some("HASH"), partition), (Some("RANGE"), sort)] if partition != sort => {
                Ok(KeySchema { partition: partition.clone(), sort: Some(sort.clone()) })
            }
            _ => Err(invalid!("Invalid KeySchema: specify one HASH key, then at most one RANGE key of another name")),
        }
    }
}

impl FromJson for IndexProjection {
    fn from_json(json: Json, name: &str) -> Result<Self> {
        Params::from_json(json, name)?.read(|params| {
            let kind = params.choice("ProjectionType", &["ALL", "KEYS_ONLY", "INCLUDE"])?;
            let names = params.if_present("NonKeyAttributes", |params, name| params.list::<String>(name, 1..=20))?;
            names.iter().flatten().try_for_each(|name| check_length("NonKeyAttributes", name.len(), 1..=255))?;
            match (kind, names) {
                (Some("ALL"), None) => Ok(IndexProjection::All),
                (Some("KEYS_ONLY"), None) => Ok(IndexProjection::Keys(Vec::new())),
                (Some("INCLUDE"), Some(names)) => Ok(IndexProjection::Keys(names)),
                _ => Err(invalid_parameter!("Specify a ProjectionType, and NonKeyAttributes only with INCLUDE")),
            }
        })
    }
}

fn description_as(member: &'static str, status: &'static str) -> impl FnOnce(Response, &Scope) -> Option<Output> {
    move |response, scope| {
        let Response::Table(table) = response else { return None };
        Some(Output::plain(json!({member: describe(&table, status, scope)})))
    }
}

fn describe(table: &TableDescription, status: &str, scope: &Scope) -> Json {
    let TableDescription { definition, created_millis, usage, index_usage } = table;
    let arn = scope.table_arn(&definition.name);
    // DynamoDB's defaults. Terraform waits for the status, and treats these numbers as not configured.
    let warm = || json!({"ReadUnitsPerSecond": 12_000, "WriteUnitsPerSecond": 4_000, "Status": status});
    let describe_index = |index: &IndexDefinition| {
        let usage = index_usage.get(&index.name).copied().unwrap_or_default();
        json!({
            "IndexName": index.name,
            "IndexArn": format!("{arn}/index/{}", index.name),
            "IndexStatus": (!index.local).then_some(status),
            "KeySchema": describe_key(&index.key),
            "Projection": match &index.projection {
                IndexProjection::All => json!({"ProjectionType": "ALL"}),
                IndexProjection::Keys(names) if names.is_empty() => json!({"ProjectionType": "KEYS_ONLY"}),
                IndexProjection::Keys(names) => json!({"ProjectionType": "INCLUDE", "NonKeyAttributes": names}),
            },
            "ProvisionedThroughput": (!index.local).then(|| describe_throughput(index.throughput)),
            "WarmThroughput": (!index.local).then(warm),
            "IndexSizeBytes": usage.bytes,
            "ItemCount": usage.items,
        })
    };
    let indexes = |local| {
        let list: Vec<_> = definition.indexes.iter().filter(|index| index.local == local).map(describe_index).collect();
        (!list.is_empty()).then_some(list)
    };
    let attributes = definition.attributes.iter();
    let attributes = attributes.map(|(name, kind)| json!({"AttributeName": name, "AttributeType": kind.descriptor()}));
    json!({
        "TableName": definition.name,
        "TableArn": arn,
        "TableStatus": status,
        "CreationDateTime": *created_millis as f64 / 1000.0,
        "AttributeDefinitions": Vec::from_iter(attributes),
        "KeySchema": describe_key(&definition.key),
        "BillingModeSummary": definition.throughput.is_none().then(|| json!({"BillingMode": "PAY_PER_REQUEST"})),
        "ProvisionedThroughput": describe_throughput(definition.throughput),
        "WarmThroughput": warm(),
        "DeletionProtectionEnabled": definition.deletion_protection,
        "TableSizeBytes": usage.bytes,
        "ItemCount": usage.items,
        "LocalSecondaryIndexes": indexes(true),
        "GlobalSecondaryIndexes": indexes(false),
    })
}

fn describe_key(key: &KeySchema) -> Json {
    let elements = [(&key.partition, "HASH")].into_iter().chain(key.sort.as_ref().map(|sort| (sort, "RANGE")));
    elements.map(|(name, kind)| json!({"AttributeName": name, "KeyType": kind})).collect()
}

fn describe_throughput(throughput: Option<Throughput>) -> Json {
    let Throughput { read, write } = throughput.unwrap_or_default();
    json!({"ReadCapacityUnits": read, "WriteCapacityUnits": write, "NumberOfDecreasesToday": 0})
}
