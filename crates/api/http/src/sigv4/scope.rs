//! The credential scope: the access key, and the day, region and service of the signing key.

use super::errors;
use anabranch_service::ApiError;
use anabranch_types::Region;

const TERMINATOR: &str = "aws4_request";

/// `<access key>/<yyyymmdd>/<region>/<service>/aws4_request`, checked.
#[derive(Debug)]
pub(super) struct Scope {
    pub(super) access_key: String,
    /// Eight digits, the day of the request's date.
    pub(super) day: String,
    pub(super) region: Region,
    pub(super) service: &'static str,
}

impl Scope {
    /// Parses `credential` and checks it against the request's `date` (in basic form), `service` and, if given,
    /// `region`.
    ///
    /// # Errors
    /// IncompleteSignature unless it has five parts. Otherwise InvalidSignature, naming every wrong part.
    pub(super) fn read(
        credential: &str,
        date: &str,
        region: Option<&Region>,
        service: &'static str,
    ) -> Result<Self, ApiError> {
        let parts: Vec<&str> = credential.split('/').collect();
        let [access_key, day, region_name, service_name, terminator] = parts[..] else {
            return Err(errors::incomplete(format!(
                "Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term, got \
                 '{credential}'"
            )));
        };
        let mut wrong = Vec::new();
        let named = Region::parse(region_name).filter(|named| region.is_none_or(|only| only == named));
        if named.is_none() {
            wrong.push("Credential should be scoped to a valid region.".to_owned());
        }
        if service_name != service {
            wrong.push(format!("Credential should be scoped to correct service: '{service}'."));
        }
        if terminator != TERMINATOR {
            wrong.push(format!("Credential should be scoped with a valid terminator: '{TERMINATOR}'."));
        }
        if Some(day) != date.get(..8) {
            let expected = date.get(..8).unwrap_or(date);
            wrong.push(format!(
                "Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP: '{day}' != \
                 '{expected}', from '{date}'."
            ));
        }
        match named {
            Some(region) if wrong.is_empty() => {
                Ok(Scope { access_key: access_key.to_owned(), day: day.to_owned(), region, service })
            }
            _ => Err(errors::invalid(wrong.join(" "))),
        }
    }

    /// The scope without the access key, as it appears in the string to sign.
    pub(super) fn text(&self) -> String {
        format!("{}/{}/{}/{TERMINATOR}", self.day, self.region, self.service)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_service::ErrorCode;

    const DATE: &str = "20130524T000000Z";

    #[test]
    fn a_scope_names_key_day_and_region() {
        let scope =
            Scope::read("AKID/20130524/eu-west-1/kinesis/aws4_request", DATE, None, "kinesis").expect("scope is valid");
        assert_eq!(
            (scope.access_key.as_str(), scope.text().as_str()),
            ("AKID", "20130524/eu-west-1/kinesis/aws4_request")
        );
    }

    #[test]
    fn every_wrong_part_is_named_at_once() {
        let rejected = Scope::read("AKID/20130523/EU/s3/aws3", DATE, None, "kinesis").expect_err("nothing in it fits");
        assert_eq!(
            rejected.message,
            "Credential should be scoped to a valid region. Credential should be scoped to correct service: 'kinesis'. \
             Credential should be scoped with a valid terminator: 'aws4_request'. Date in Credential scope does not match \
             YYYYMMDD from ISO-8601 version of date from HTTP: '20130523' != '20130524', from '20130524T000000Z'."
        );
    }

    #[test]
    fn a_configured_region_rejects_all_others() {
        let only = Region::parse("eu-west-1").expect("a region");
        let rejected = Scope::read("AKID/20130524/us-east-1/kinesis/aws4_request", DATE, Some(&only), "kinesis");
        assert_eq!(rejected.expect_err("another region").message, "Credential should be scoped to a valid region.");
    }

    #[test]
    fn a_scope_of_four_or_six_parts_is_incomplete() {
        for credential in ["AKID/20130524/eu-west-1/kinesis", "A/B/20130524/eu-west-1/kinesis/aws4_request", "", "a"] {
            let rejected = Scope::read(credential, DATE, None, "kinesis").expect_err("not five parts");
            assert_eq!(rejected.code, ErrorCode::IncompleteSignature, "{credential}");
        }
    }
}
