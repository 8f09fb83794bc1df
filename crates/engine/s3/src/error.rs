//! Classifies the failures of a store, and shortens them to one line.

use bytes::Bytes;
use object_store::client::{HttpError, HttpResponse};

const CODE_CHARS_MAX: usize = 200;
/// AWS begins with the caller's ARN, and names the missing action and the resource after it.
const MESSAGE_CHARS_MAX: usize = 600;

/// A failed request, with its cause. By itself, it proves nothing about the object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store throttles, or the path to it is too slow. No number of these shows that an object is corrupt.
    #[error("{0}")]
    Overloaded(String),
    /// An outage, a missing permission or a corrupt object. Only other requests can distinguish them.
    #[error("{0}")]
    Failed(String),
}

impl StoreError {
    /// Names the request in the message. Its key has no effect on the variant.
    #[must_use]
    pub fn in_request(mut self, method: &str, key: &str) -> Self {
        let (StoreError::Overloaded(cause) | StoreError::Failed(cause)) = &mut self;
        *cause = format!("{method} {key} failed: {cause}");
        self
    }
}

impl From<object_store::Error> for StoreError {
    /// The library gives a response's status and code only as text, and each store has its own codes.
    fn from(error: object_store::Error) -> Self {
        let cause = cause(&error);
        // A message can contain any of the signs, for example in the name of a role.
        let code = code(&error).to_ascii_lowercase().replace(' ', "");
        let signs = ["throttl", "toomany", "limitexceeded", "busy", "timeout", "timedout"];
        // MinIO reports a corrupt object as `SlowDownRead`.
        let is_overload = code.ends_with("slowdown") || signs.iter().any(|sign| code.contains(sign));
        if is_overload { StoreError::Overloaded(cause) } else { StoreError::Failed(cause) }
    }
}

/// For callers that only report the failure.
impl From<StoreError> for String {
    fn from(error: StoreError) -> Self {
        error.to_string()
    }
}

/// Whether the store has responded with the status 400 or 403. The library gives the first only as text.
pub(crate) fn is_rejection(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::PermissionDenied { .. }) || error.to_string().contains("status code: 400")
}

/// The [`code`], and the message of an XML response. Its other elements can repeat the signed request.
pub(crate) fn cause(error: &dyn std::error::Error) -> String {
    let code = code(error);
    let text = innermost(error);
    let Some((_, rest)) = text.split_once("<Message>") else { return code };

    let message = rest.split('<').next().unwrap_or_default();
    let entities = [("&apos;", "'"), ("&#39;", "'"), ("&quot;", "\""), ("&#34;", "\""), ("&amp;", "&")];
    let message = entities.into_iter().fold(message.to_owned(), |text, (entity, plain)| text.replace(entity, plain));
    let words =
        Vec::from_iter(message.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty()));
    let message = String::from_iter(words.join(" ").chars().take(MESSAGE_CHARS_MAX));
    if message.is_empty() { code } else { format!("{code}: {}", message.trim_end_matches(['.', ' '])) }
}

/// The code of an XML response, or else the first line of the innermost error.
pub(crate) fn code(error: &dyn std::error::Error) -> String {
    let text = innermost(error);
    let text = text.split_once("<Code>").map_or(text.as_str(), |(_, code)| code);
    let text: String = text.chars().take_while(|c| *c != '<' && !c.is_control()).take(CODE_CHARS_MAX).collect();
    text.trim_end_matches([':', ' ']).to_owned()
}

fn innermost(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

/// Removes the request's session `token` from an error response, because a store may repeat it in the message.
pub(crate) async fn without_token(response: HttpResponse, token: &str) -> Result<HttpResponse, HttpError> {
    if response.status().is_success() || token.is_empty() {
        return Ok(response);
    }
    let (head, body) = response.into_parts();
    let text = String::from_utf8_lossy(&body.bytes().await?).replace(token, "[session token]");
    Ok(HttpResponse::from_parts(head, Bytes::from(text).into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::Stalled;
    use object_store::Error;
    use std::time::Duration;

    fn is_overload(text: &str) -> bool {
        let error = StoreError::from(Error::Generic { store: "S3", source: text.into() });
        matches!(error.in_request("GET", "busy/timeout"), StoreError::Overloaded(_))
    }

    #[test]
    fn throttling_and_stalls_are_overload() {
        for code in ["SlowDown", "ThrottlingException", "RequestLimitExceeded", "ServerBusy", "RequestTimeout"] {
            assert!(is_overload(&format!("503 Service Unavailable: <Error><Code>{code}</Code></Error>")), "{code}");
        }
        for text in ["429 Too Many Requests: ", "504 Gateway Timeout: <html>", &Stalled(Duration::ZERO).to_string()] {
            assert!(is_overload(text), "{text}");
        }
    }

    #[test]
    fn the_responses_for_a_corrupt_object_are_no_overload_whatever_its_key_is() {
        for code in ["SlowDownRead", "InternalError", "AccessDenied"] {
            assert!(!is_overload(&format!("<Error><Code>{code}</Code><Key>busy</Key></Error>")), "{code}");
        }
        assert!(!is_overload("end of file before message length reached"));
    }

    fn cause_of(text: &str) -> String {
        cause(&Error::Generic { store: "S3", source: text.into() })
    }

    #[test]
    fn an_xml_error_shows_its_code_but_not_the_signed_request() {
        let response = "403 Forbidden: <?xml version=\"1.0\"?>\n<Error><Code>SignatureDoesNotMatch</Code>\
                        <CanonicalRequest>x-amz-security-token:secret</CanonicalRequest></Error>";
        assert_eq!(cause_of(response), "SignatureDoesNotMatch");
    }

    #[test]
    fn the_message_of_an_xml_error_is_one_bounded_line_and_does_not_classify_it() {
        let response =
            |message: &str| format!("<Error><Code>AccessDenied</Code><Message>{message}</Message><Key>k</Key>");
        let denied = response("role/busy lacks\n &apos;kms:Decrypt&apos;\u{1b}.");
        assert_eq!(cause_of(&denied), "AccessDenied: role/busy lacks 'kms:Decrypt'");
        assert!(!is_overload(&denied));
        assert!(is_overload("<Code>SlowDown</Code><Message>Reduce your request rate.</Message>"));
        assert_eq!(cause_of(&response(&"x".repeat(9_999))).len(), "AccessDenied: ".len() + MESSAGE_CHARS_MAX);
    }

    #[tokio::test]
    async fn a_session_token_is_removed_from_an_error_but_not_from_an_object() {
        for (status, expected) in [(403, "bad [session token]"), (200, "bad t0ken")] {
            let response = http::Response::builder().status(status).body(Bytes::from("bad t0ken").into()).unwrap();
            let body = without_token(response, "t0ken").await.unwrap().into_body();
            assert_eq!(body.bytes().await.unwrap(), expected);
        }
    }

    #[test]
    fn any_other_error_shows_one_short_line_without_markup() {
        assert_eq!(cause_of("502 Bad Gateway: <html>the proxy's page</html>"), "502 Bad Gateway");
        assert_eq!(cause_of("connection refused\nsecond line"), "connection refused");
        assert_eq!(cause_of(&"é".repeat(1000)), "é".repeat(CODE_CHARS_MAX));
    }
}
