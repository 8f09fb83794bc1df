//! Handles missing rights: a command does without them, or prints the policy statement to add.

use crate::temporary::cause;
use anabranch_client::Error;
use anabranch_trigger::StartError;
use anyhow::anyhow;
use serde_json::json;

/// AWS's policies for consumers have only the first four.
const WORKER_ACTIONS: [&str; 6] = [
    "kinesis:DescribeStreamSummary",
    "kinesis:ListShards",
    "kinesis:GetShardIterator",
    "kinesis:GetRecords",
    "kinesis:JoinConsumerGroup",
    "kinesis:ListConsumerGroups",
];
const FAILURE_STREAM_ACTIONS: [&str; 2] = ["kinesis:DescribeStreamSummary", "kinesis:PutRecords"];

/// Whether policies deny the call. The credentials are valid.
fn is_denied(error: &Error) -> bool {
    error.code() == Some("AccessDeniedException")
}

/// `None` if policies deny a call that the command can do without.
pub(crate) fn if_allowed<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if is_denied(&error) => Ok(None),
        result => result.map(Some),
    }
}

/// Other errors are unchanged, and so is an explicit `Deny`, which no statement can override.
pub(crate) fn with_statement(error: anyhow::Error, group: &str) -> anyhow::Error {
    let denial = cause(&error).filter(|cause| is_denied(cause)).map(Error::to_string).unwrap_or_default();
    let Some((arn, _)) = denial.split_once(" on resource: ").and_then(|(_, rest)| rest.split_once(" because no "))
    else {
        return error;
    };
    let statement = if matches!(error.downcast_ref(), Some(StartError::FailureStream(_))) {
        json!({"Effect": "Allow", "Action": FAILURE_STREAM_ACTIONS, "Resource": arn})
    } else {
        let condition = json!({"StringEqualsIfExists": {"kinesis:ConsumerGroup": group}});
        json!({"Effect": "Allow", "Action": WORKER_ACTIONS, "Resource": arn, "Condition": condition})
    };
    anyhow!("{error:#}. Add this statement to the policy: {statement}")
}
