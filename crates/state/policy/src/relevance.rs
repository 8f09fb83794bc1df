//! Finds the parts of an identity policy that concern only other services. In doubt, a part is relevant.

use crate::document::RawStatement;
use crate::glob::Glob;

/// The actions that requests can need, in lower case, as [`Glob::can_match`] reads them.
const ACTION_FORMS: [&str; 5] = ["kinesis:N", "dynamodb:N", "cloudwatch:N", "iam:passrole", "sts:assumerole"];

/// The services in the ARNs of requests.
const SERVICES: [&str; 3] = ["kinesis", "dynamodb", "iam"];

pub(crate) fn is_relevant(RawStatement { actions, resources, .. }: &RawStatement) -> bool {
    (actions.is_negated || actions.names.iter().any(|name| is_relevant_action(name)))
        && (resources.is_negated || resources.names.iter().any(|name| is_relevant_resource(name)))
}

fn is_relevant_action(name: &str) -> bool {
    let pattern = Glob::new(&name.trim().to_ascii_lowercase());
    ACTION_FORMS.into_iter().any(|form| pattern.can_match(form))
}

pub(crate) fn is_relevant_resource(name: &str) -> bool {
    let before_variables = name.split("${").next().unwrap_or_default();
    let parts: Vec<&str> = before_variables.splitn(4, ':').collect();
    let ["arn", _, service, _] = parts[..] else { return true };
    // In a malformed ARN, the third part may not be meant as the service.
    name.split(':').count() < 6 || SERVICES.into_iter().any(|served| Glob::new(service).matches_ignore_case(served))
}
