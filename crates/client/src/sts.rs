//! The requests and responses of AssumeRole and AssumeRoleWithWebIdentity.

use crate::credentials::{Key, PAYLOAD_HASH};
use crate::role::{AssumedRole, Source};
use crate::{Credentials, Error, ErrorKind};
use anabranch_sigv4::sha256_hex;
use anabranch_types::read_small;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, DATE};
use http::{Request, Response};
use std::fs::File;
use std::time::{Duration, SystemTime};

/// More than any token or response has.
pub(crate) const BYTES_MAX: usize = 24 << 10;

pub(crate) fn request(assumed: &AssumedRole, host: &str, region: &str) -> Result<Request<Bytes>, Error> {
    let (action, token) = match &assumed.source {
        Source::Caller(_) => ("AssumeRole", None),
        Source::TokenFile(path) => {
            let read = File::open(path).and_then(|file| std::io::read_to_string(&read_small(file, BYTES_MAX)?[..]));
            let read = read.map_err(|error| Error::new(ErrorKind::Config, format!("{}: {error}", path.display())));
            ("AssumeRoleWithWebIdentity", Some(read?))
        }
    };

    let role = &assumed.role;
    let seconds = role.duration.map(|duration| duration.as_secs().to_string());
    let parameters = [
        ("Action", Some(action)),
        ("Version", Some("2011-06-15")),
        ("RoleArn", Some(role.arn.as_str())),
        ("RoleSessionName", Some(role.session_name.as_str())),
        ("DurationSeconds", seconds.as_deref()),
        ("ExternalId", role.external_id.as_deref()),
        ("Policy", role.policy.as_deref()),
        ("WebIdentityToken", token.as_deref()),
    ];
    let present = parameters.into_iter().filter_map(|(name, value)| Some((name, value?)));
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(present).finish();

    let head = Request::post("/").header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    let head = head.header(PAYLOAD_HASH, sha256_hex(body.as_bytes()));
    let mut request = head.body(Bytes::from(body)).expect("the headers are ASCII");
    if let Some(key) = assumed.caller().and_then(Credentials::key) {
        key.sign(host, region, "sts", &mut request);
    }
    Ok(request)
}

/// Returns the key, and its lifetime by the node's clock.
pub(crate) fn parse(response: &Response<Bytes>) -> Result<(Key, Duration), Error> {
    let xml = String::from_utf8_lossy(response.body());
    let status = response.status();
    if let Some((key, expires)) = credentials(&xml) {
        key.check()?;
        let date = response.headers().get(DATE).and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
        return Ok((key, expires.duration_since(date.unwrap_or_else(SystemTime::now)).unwrap_or_default()));
    }
    let code = element(&xml, "Code");
    let kind = match code.as_deref() {
        _ if status.is_server_error() => ErrorKind::Unavailable,
        Some("IDPCommunicationError") => ErrorKind::Unavailable,
        Some(_) => ErrorKind::Denied,
        None => ErrorKind::Other,
    };
    let message = element(&xml, "Message").unwrap_or_else(|| format!("the endpoint does not serve STS ({status})"));
    Err(Error::new(kind, message).with_code(code))
}

fn credentials(xml: &str) -> Option<(Key, SystemTime)> {
    let token = Some(element(xml, "SessionToken")?);
    let key = Key { id: element(xml, "AccessKeyId")?, secret: element(xml, "SecretAccessKey")?, token };
    Some((key, humantime::parse_rfc3339(&element(xml, "Expiration")?).ok()?))
}

/// The text of the first element called `name`, as a node writes it.
fn element(xml: &str, name: &str) -> Option<String> {
    let (text, _) = xml.split_once(&format!("<{name}>"))?.1.split_once('<')?;
    Some(text.replace("&lt;", "<").replace("&gt;", ">").replace("&amp;", "&"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{Random, SeededRandom};

    const XML: &str = "<AccessKeyId>ASIA1</AccessKeyId><SecretAccessKey>a&amp;b</SecretAccessKey>\
                       <SessionToken>token</SessionToken><Expiration>2001-01-01T01:00:00Z</Expiration>";

    fn read(body: Vec<u8>) -> Result<(Key, Duration), Error> {
        parse(&Response::builder().header(DATE, "Mon, 01 Jan 2001 00:00:00 GMT").body(Bytes::from(body)).unwrap())
    }

    #[test]
    fn the_lifetime_does_not_depend_on_the_local_clock() {
        let (key, lifetime) = read(XML.into()).unwrap();
        assert_eq!((key.id.as_str(), key.secret.as_str(), lifetime.as_secs()), ("ASIA1", "a&b", 3600));
    }

    #[test]
    fn a_corrupt_response_is_an_error_or_a_key_that_can_sign() {
        for seed in 0..2000 {
            let (random, mut body) = (SeededRandom::new(seed), XML.as_bytes().to_vec());
            body[random.u64() as usize % XML.len()] = random.u64() as u8;
            if let Ok((key, _)) = read(body) {
                let mut request = Request::new(());
                key.sign("host", "us-east-1", "kinesis", &mut request);
                assert_eq!(request.headers()["x-amz-security-token"].to_str().ok(), key.token.as_deref(), "{seed}");
            }
        }
    }
}
