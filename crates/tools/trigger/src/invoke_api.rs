//! Lambda's Invoke API, as AWS's Runtime Interface Emulator serves it.
//!
//! The emulator sets no `X-Amz-Function-Error`, so only the body shows a failure.

use http::Uri;
use serde_json::value::RawValue;
use std::collections::HashMap;

/// The errors of a runtime that cannot load its handler. They would fail every batch of the stream.
const INIT_ERRORS: [&str; 5] = [
    "Runtime.HandlerNotFound",
    "Runtime.ImportModuleError",
    "Runtime.InvalidEntrypoint",
    "Runtime.MalformedHandlerName",
    "Runtime.UserCodeSyntaxError",
];
/// The fields that runtimes put in an error. Some leave out the type or the message.
const ERROR_FIELDS: [&str; 7] = ["errorType", "errorMessage", "stackTrace", "trace", "requestId", "cause", "causes"];

/// The function's name, if `url` has the Invoke path.
pub(crate) fn function(url: &Uri) -> Option<&str> {
    url.path().rsplit_once("/2015-03-31/functions/")?.1.strip_suffix("/invocations")
}

/// The emulator serves only this name.
pub(crate) fn is_emulator(url: &Uri) -> bool {
    function(url) == Some("function")
}

/// Another path of the same server. The emulator invokes the handler for every method, even for OPTIONS.
pub(crate) fn probe_url(url: &Uri) -> Option<Uri> {
    function(url)?;
    format!("{}://{}{}/probe", url.scheme()?, url.authority()?, url.path()).parse().ok()
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    Init,
    Invocation,
}

pub(crate) fn failure(body: &[u8]) -> Option<Failure> {
    if body.starts_with(b"Task timed out after ") {
        return Some(Failure::Invocation);
    }
    let text = String::from_utf8_lossy(body);
    let fields: HashMap<String, &RawValue> = serde_json::from_str(&text).ok()?;
    let string = |name: &str| fields.get(name).and_then(|value| value.get().strip_prefix('"')?.strip_suffix('"'));
    match (string("errorType"), string("errorMessage")) {
        (None | Some(""), None | Some("")) => None,
        // Python reports an exception during the import with an empty request ID.
        (Some(kind), _) if INIT_ERRORS.contains(&kind) || string("requestId") == Some("") => Some(Failure::Init),
        (Some(_), Some(_)) => Some(Failure::Invocation),
        _ => fields.keys().all(|name| ERROR_FIELDS.contains(&name.as_str())).then_some(Failure::Invocation),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_a_runtime_differs_from_a_response_that_mentions_one() {
        for body in [
            r#"{"errorMessage": "cut \ud83d", "errorType": "Error", "code": 7}"#,
            r#"{"errorType": "java.lang.NullPointerException", "stackTrace": []}"#,
            "Task timed out after 3.00 seconds",
        ] {
            assert_eq!(failure(body.as_bytes()), Some(Failure::Invocation), "{body}");
        }
        for body in ["", "{}", "[]", r#"{"errorMessage": null}"#, r#"{"errorMessage": "", "count": 1}"#] {
            assert_eq!(failure(body.as_bytes()), None, "{body}");
        }
        assert_eq!(failure(br#"{"errorType": "", "errorMessage": ""}"#), None);
        assert_eq!(failure(b"{\"errorType\": \"E\", \"errorMessage\": \"\xff\"}"), Some(Failure::Invocation));
        assert_eq!(failure(br#"{"errorType": "Runtime.ImportModuleError"}"#), Some(Failure::Init));
    }
}
