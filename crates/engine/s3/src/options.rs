//! The address of a store and its credentials.

use crate::platform;
use object_store::aws::AmazonS3Builder;
use std::fmt;

/// An endpoint whose host starts like this uses virtual-hosted addressing.
const BUCKET_IN_HOST: &str = "://{bucket}.";

/// The settings of an S3-compatible store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct S3Options {
    /// The store's URL, such as `https://store.example` or `https://{bucket}.store.example`. `None` is Amazon S3.
    pub endpoint: Option<String>,
    /// The signing region.
    pub region: String,
    pub credentials: S3Credentials,
}

/// How requests are signed.
#[derive(Clone, Default, PartialEq, Eq)]
pub enum S3Credentials {
    /// Opening the store fails.
    #[default]
    Missing,
    /// Static keys.
    Keys {
        id: String,
        secret: String,
        /// The session token of temporary keys.
        token: Option<String>,
    },
    /// From web identity, the container's credential service or the instance metadata service.
    Instance,
}

impl S3Credentials {
    /// Names the source in use, if the environment sets only half of a preferred one.
    pub fn warning(&self) -> Option<String> {
        platform::warning(|name| platform::variable(name).is_some()).filter(|_| *self == S3Credentials::Instance)
    }
}

impl fmt::Debug for S3Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("S3Credentials(redacted)")
    }
}

/// The provider behind [`S3Credentials::Instance`], for signing calls to other AWS services.
///
/// # Errors
/// A message with the cause.
pub fn instance_credentials(region: &str) -> Result<crate::AwsCredentialProvider, String> {
    let options = S3Options { endpoint: None, region: region.to_owned(), credentials: S3Credentials::Instance };
    Ok(options.builder("unused")?.build().map_err(|error| error.to_string())?.credentials().clone())
}

impl S3Options {
    /// Validates the settings, and applies them to a builder for `bucket`.
    ///
    /// # Errors
    /// A message that names the invalid setting.
    pub fn builder(&self, bucket: &str) -> Result<AmazonS3Builder, String> {
        for (what, name) in [("bucket name", bucket), ("S3 region", self.region.as_str())] {
            if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte)) {
                return Err(format!("{name:?} is not a valid {what}"));
            }
        }
        // Not every compatible store has bulk deletes.
        let mut builder = AmazonS3Builder::new().with_bucket_name(bucket).with_disable_bulk_delete(true);
        if let Some(endpoint) = &self.endpoint {
            if with_bucket(endpoint, bucket).contains("{bucket}") {
                return Err(format!(
                    "{{bucket}} must start the host of the S3 endpoint, as in https://{{bucket}}.store.example (got {endpoint:?})"
                ));
            }
            if !self.has_scheme("http") && !self.has_scheme("https") {
                return Err(format!("the S3 endpoint must be an http:// or https:// URL (got {endpoint:?})"));
            }
            builder = if endpoint.contains(BUCKET_IN_HOST) {
                // Host names ignore case, so the request would go to another bucket.
                if bucket.bytes().any(|byte| byte.is_ascii_uppercase()) || bucket.split('.').any(str::is_empty) {
                    return Err(format!(
                        "bucket {bucket} cannot be part of a host name: use an S3 endpoint without {{bucket}}"
                    ));
                }
                let endpoint = with_bucket(endpoint.trim_end_matches('/'), bucket);
                builder.with_endpoint(endpoint).with_virtual_hosted_style_request(true)
            } else {
                builder.with_endpoint(endpoint)
            };
        }
        with_credentials(builder.with_region(&self.region), &self.credentials)
    }

    pub(crate) fn has_scheme(&self, scheme: &str) -> bool {
        let uri = self.endpoint.as_ref().and_then(|endpoint| with_bucket(endpoint, "any").parse::<http::Uri>().ok());
        uri.is_some_and(|uri| uri.scheme_str() == Some(scheme) && uri.host().is_some_and(|host| !host.is_empty()))
    }
}

fn with_bucket(endpoint: &str, bucket: &str) -> String {
    endpoint.replacen(BUCKET_IN_HOST, &format!("://{bucket}."), 1)
}

/// A builder without keys queries the instance metadata service, so only [`S3Credentials::Instance`] may return one.
fn with_credentials(builder: AmazonS3Builder, credentials: &S3Credentials) -> Result<AmazonS3Builder, String> {
    match credentials {
        S3Credentials::Missing => Err("the S3 store needs credentials: set ANABRANCH_S3_ACCESS_KEY_ID and \
                                       ANABRANCH_S3_SECRET_ACCESS_KEY, or pass --s3-instance-credentials"
            .to_owned()),
        S3Credentials::Keys { id, secret, token } => {
            if !token.iter().chain([id]).all(|text| text.bytes().all(|byte| byte.is_ascii_graphic())) {
                return Err("the S3 access key ID or session token has a space or an invalid character".to_owned());
            }
            let builder = builder.with_access_key_id(id).with_secret_access_key(secret);
            Ok(token.iter().fold(builder, |builder, token| builder.with_token(token)))
        }
        S3Credentials::Instance => Ok(platform::configure(builder)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::aws::AmazonS3ConfigKey;

    fn options(id: &str, token: &str) -> S3Options {
        let token = Some(token.to_owned());
        let credentials = S3Credentials::Keys { id: id.to_owned(), secret: "private-key".to_owned(), token };
        S3Options { endpoint: None, region: "eu-west-1".to_owned(), credentials }
    }

    fn error_of(options: &S3Options, bucket: &str) -> String {
        options.builder(bucket).err().unwrap_or_default()
    }

    #[test]
    fn missing_credentials_give_no_builder_that_could_fall_back_to_the_metadata_service() {
        let missing = S3Options { credentials: S3Credentials::Missing, ..options("id", "token") };
        assert!(error_of(&missing, "backups").contains("--s3-instance-credentials"));
    }

    #[test]
    fn a_name_that_would_change_the_url_is_rejected() {
        let valid = options("id", "token");
        assert!(valid.builder("Backups_2.old-ones").is_ok());
        for name in ["", "a/b", "a@b", "a:1", "a?b", "a#b", "a b"] {
            assert_eq!(error_of(&valid, name), format!("{name:?} is not a valid bucket name"));
            let in_region = S3Options { region: name.to_owned(), ..valid.clone() };
            assert_eq!(error_of(&in_region, "backups"), format!("{name:?} is not a valid S3 region"));
        }
    }

    #[test]
    fn an_endpoint_needs_an_http_scheme_and_a_host() {
        let at = |endpoint: &str| S3Options { endpoint: Some(endpoint.to_owned()), ..options("id", "token") };
        for endpoint in ["http://store.test:9000", "https://store.test/prefix"] {
            assert!(at(endpoint).builder("backups").is_ok(), "{endpoint}");
        }
        for endpoint in ["", "store.test:9000", "s3://store.test", "http://", "http://:9000"] {
            assert!(error_of(&at(endpoint), "backups").contains("http:// or https://"), "{endpoint}");
        }
    }

    #[test]
    fn only_the_start_of_the_host_can_be_the_bucket() {
        let at = |endpoint: &str| S3Options { endpoint: Some(endpoint.to_owned()), ..options("id", "token") };
        let hosted = at("https://{bucket}.store.test/");
        let endpoint = hosted.builder("lake").unwrap().get_config_value(&AmazonS3ConfigKey::Endpoint);
        assert_eq!(endpoint.as_deref(), Some("https://lake.store.test"));
        for bucket in ["Lake", "a..b"] {
            assert!(error_of(&hosted, bucket).contains("host name"), "{bucket}");
        }
        for endpoint in ["https://{bucket}", "https://store.{bucket}.test", "https://store.test/{bucket}"] {
            assert!(error_of(&at(endpoint), "lake").contains("must start the host"), "{endpoint}");
        }
    }

    #[test]
    fn credentials_that_do_not_fit_a_header_are_rejected_and_never_shown() {
        for invalid in [options("private id", "private-token"), options("private-id", "private-token\n")] {
            let error = error_of(&invalid, "backups");
            assert!(error.contains("invalid character"), "{error}");
            assert!(!format!("{error} {invalid:?}").contains("private"));
        }
    }
}
