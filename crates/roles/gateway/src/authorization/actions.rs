//! The IAM actions that requests can need.

use anabranch_service::Operation;
use anabranch_table::Access;

/// The actions of consumer groups, which AWS does not have.
const GROUP_ACTIONS: [&str; 5] =
    ["DeleteConsumerGroup", "DescribeConsumerGroup", "JoinConsumerGroup", "ListConsumerGroups", "ResetConsumerGroup"];

/// The actions on streams that AWS does not have.
const STREAM_ACTIONS: [&str; 4] = ["SetShortRetention", "TrimStream", "UpdateStreamCap", "UpdateStreamProtection"];

const CLOUDWATCH_ACTIONS: [&str; 4] = ["GetMetricData", "GetMetricStatistics", "ListMetrics", "PutMetricData"];

const OTHER_ACTIONS: [&str; 3] = ["iam:PassRole", "kinesis:AssociateStreamsWithQueue", "sts:AssumeRole"];

/// Every action that policies are evaluated for, such as `kinesis:PutRecord`.
pub fn served_actions() -> Vec<String> {
    let kinesis = Operation::ALL.iter().map(|operation| operation.name()).chain(GROUP_ACTIONS).chain(STREAM_ACTIONS);
    let kinesis = kinesis.map(|name| format!("kinesis:{name}"));
    let dynamodb = Access::ACTIONS.iter().map(|name| format!("dynamodb:{name}"));
    let cloudwatch = CLOUDWATCH_ACTIONS.map(|name| format!("cloudwatch:{name}"));
    kinesis.chain(dynamodb).chain(cloudwatch).chain(OTHER_ACTIONS.map(str::to_owned)).collect()
}

#[cfg(test)]
mod tests {
    use anabranch_policy::Policy;

    #[test]
    fn no_served_action_is_mistaken_for_one_of_another_service() {
        for action in super::served_actions() {
            let text = format!(
                r#"{{"Statement": {{"Effect": "Deny", "Action": "{action}", "Resource": "*",
                    "Condition": {{"Bool": {{"unknown:Key": true}}}}}}}}"#
            );
            assert!(Policy::parse_identity(&text).is_err(), "{action}");
        }
    }
}
