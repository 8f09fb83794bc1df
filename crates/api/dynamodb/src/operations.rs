//! The list of operations. Each is one function that compiles a request and says how to render its response.

mod reads;
mod settings;
mod tables;
mod writes;

use anabranch_table::limits::{MAX_ITEM_BYTES, MAX_OPERATION_BYTES, MAX_OPERATION_WEIGHT, PAGE_BYTES};
use anabranch_table::{Command, Query, Response, TableError};
use anabranch_types::{AccountId, Region};

pub(crate) use self::tables::throughput_on_demand;
use crate::error::{Error, Result, invalid};
use crate::input::{Params, check_length, constraint};
use crate::output::Output;

/// A DynamoDB operation that is served.
pub struct Operation {
    /// The name in the API reference.
    pub name: &'static str,
    /// Whether the operation changes nothing.
    pub is_read: bool,
    compile: Compile,
}

type Compile = fn(&mut Params, &Scope) -> Result<Plan>;
type Render = Box<dyn FnOnce(Response, &Scope) -> Option<Output> + Send>;

const fn read(name: &'static str, compile: Compile) -> Operation {
    Operation { name, is_read: true, compile }
}

const fn write(name: &'static str, compile: Compile) -> Operation {
    Operation { name, is_read: false, compile }
}

impl Operation {
    pub const ALL: &[Operation] = &[
        write("CreateTable", tables::create_table),
        write("UpdateTable", tables::update_table),
        write("DeleteTable", tables::delete_table),
        read("DescribeTable", tables::describe_table),
        read("ListTables", tables::list_tables),
        write("TagResource", settings::tag_resource),
        write("UntagResource", settings::untag_resource),
        read("ListTagsOfResource", settings::list_tags_of_resource),
        write("UpdateTimeToLive", settings::update_time_to_live),
        read("DescribeTimeToLive", settings::describe_time_to_live),
        write("UpdateContinuousBackups", settings::update_continuous_backups),
        read("DescribeContinuousBackups", settings::describe_continuous_backups),
        write("PutItem", writes::put_item),
        write("UpdateItem", writes::update_item),
        write("DeleteItem", writes::delete_item),
        write("BatchWriteItem", writes::batch_write_item),
        write("TransactWriteItems", writes::transact_write_items),
        read("GetItem", reads::get_item),
        read("BatchGetItem", reads::batch_get_item),
        read("TransactGetItems", reads::transact_get_items),
        read("Query", reads::query),
        read("Scan", reads::scan),
    ];

    pub fn named(name: &str) -> Option<&'static Operation> {
        Operation::ALL.iter().find(|operation| operation.name == name)
    }

    /// Compiles a request body.
    pub fn parse(&'static self, body: &[u8], scope: Scope) -> Result<(Action, Renderer)> {
        let Plan { action, render, must_be_provisioned } =
            Params::from_body(body)?.read(|params| (self.compile)(params, &scope))?;
        let (encoded_bytes, weight) = match &action {
            Action::Command(command) => (encoded_size(command), command.weight()),
            Action::Query(query) => (encoded_size(query), query.weight()),
        };
        if encoded_bytes > MAX_OPERATION_BYTES {
            return Err(invalid!("The request exceeds the limit of {} MiB of data", MAX_OPERATION_BYTES >> 20));
        }
        if weight > MAX_OPERATION_WEIGHT {
            return Err(invalid!(
                "The request exceeds the limit of {} MiB in memory; use fewer maps, sets, values or operands",
                MAX_OPERATION_WEIGHT >> 20
            ));
        }
        Ok((action, Renderer { operation: self, scope, render, request_bytes: encoded_bytes, must_be_provisioned }))
    }

    /// The encoded items that a read can return.
    pub(crate) fn read_bytes_max(&self) -> usize {
        match self.name {
            "GetItem" => MAX_ITEM_BYTES,
            "BatchGetItem" | "Query" | "Scan" => PAGE_BYTES + MAX_ITEM_BYTES,
            "TransactGetItems" => MAX_OPERATION_BYTES,
            _ => 0,
        }
    }
}

pub(crate) fn encoded_size(message: &impl serde::Serialize) -> usize {
    postcard::serialized_size(message).expect("postcard encodes every table type")
}

/// What a request compiles to.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    Command(Command),
    Query(Query),
}

/// Renders the result of one request.
pub struct Renderer {
    operation: &'static Operation,
    scope: Scope,
    render: Render,
    /// The size of the encoded command or query.
    pub(crate) request_bytes: usize,
    /// A table that the request is invalid for if it is on demand. A command cannot express this condition.
    pub(crate) must_be_provisioned: Option<String>,
}

impl Renderer {
    /// Returns the response body, or the error for the client.
    pub fn render(self, result: std::result::Result<Response, TableError>) -> Result<Vec<u8>> {
        self.output(result).map(|output| output.to_json())
    }

    pub(crate) fn output(self, result: std::result::Result<Response, TableError>) -> Result<Output> {
        match result.map(|response| (self.render)(response, &self.scope)) {
            Ok(Some(output)) => Ok(output),
            Ok(None) => Err(Error::new("InternalServerError", "The result has an unexpected type").with_status(500)),
            Err(TableError::TableNotFound(name)) if self.operation.name.ends_with("ContinuousBackups") => {
                Err(Error::new("TableNotFoundException", format!("Table not found: {name}")))
            }
            Err(error) => Err(error.into()),
        }
    }
}

struct Plan {
    action: Action,
    render: Render,
    must_be_provisioned: Option<String>,
}

impl Plan {
    /// `render` returns `None` for a response of the wrong variant.
    fn command(command: Command, render: impl FnOnce(Response, &Scope) -> Option<Output> + Send + 'static) -> Self {
        Plan { action: Action::Command(command), render: Box::new(render), must_be_provisioned: None }
    }

    fn query(query: Query, render: impl FnOnce(Response, &Scope) -> Option<Output> + Send + 'static) -> Self {
        Plan { action: Action::Query(query), render: Box::new(render), must_be_provisioned: None }
    }
}

/// The parts of a table's ARN that come from the request.
#[derive(Debug, Clone)]
pub struct Scope {
    /// The caller's account.
    pub account: AccountId,
    /// The region of the signature.
    pub region: Region,
}

impl Scope {
    fn table_arn(&self, table: &str) -> String {
        format!("arn:{}:dynamodb:{}:{}:table/{table}", self.region.partition(), self.region, self.account)
    }

    /// Reads `TableName`.
    fn table(&self, params: &mut Params) -> Result<String> {
        self.resolve(&params.required::<String>("TableName")?)
    }

    /// Returns the name of a table that is given by name or by ARN. The ARN's partition and region are ignored.
    fn resolve(&self, text: &str) -> Result<String> {
        let name = match text.splitn(6, ':').collect::<Vec<_>>()[..] {
            ["arn", _, "dynamodb", _, account, resource] if account == self.account.to_string() => {
                resource.strip_prefix("table/").unwrap_or(text)
            }
            ["arn", _, "dynamodb", _, account, _] => {
                let message = format!("Access to the tables of another account is not supported: {account:.100}");
                return Err(Error::new("AccessDeniedException", message));
            }
            _ => text,
        };
        check_name("TableName", name).map(|()| name.to_owned())
    }
}

/// Checks the name of a table or index.
fn check_name(parameter: &str, name: &str) -> Result<()> {
    if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte)) {
        return Err(constraint(parameter, "satisfy regular expression pattern: [a-zA-Z0-9_.-]+"));
    }
    check_length(parameter, name.len(), 3..=255)
}

/// Reads the name of a table or index.
fn name(params: &mut Params, parameter: &str) -> Result<String> {
    let name: String = params.required(parameter)?;
    check_name(parameter, &name).map(|()| name)
}

/// Accepts the requests for statistics, which many libraries always send. No capacity is consumed, so none is reported.
fn skip_statistics(params: &mut Params) -> Result<()> {
    params.choice("ReturnConsumedCapacity", &["INDEXES", "TOTAL", "NONE"])?;
    params.choice("ReturnItemCollectionMetrics", &["SIZE", "NONE"]).map(drop)
}

/// Renders a [`Response::Item`] as the member `name`.
fn item_as(name: &'static str) -> impl FnOnce(Response, &Scope) -> Option<Output> {
    move |response, _| {
        if let Response::Item(item) = response { Some(Output::object([(name, item.into())])) } else { None }
    }
}
