//! Reports when a certificate chain expires.

use super::client_name::elements;
use crate::{dates, metrics};
use anabranch_types::Timestamp;
use rustls::pki_types::CertificateDer;

/// DER tags.
const SEQUENCE: u8 = 0x30;
const UTC_TIME: u8 = 0x17;

/// Sets the expiry metric of `port`, and returns the expiry. Call it only for a chain that takes effect.
pub fn report_expiry(port: &'static str, chain: &[CertificateDer<'_>]) -> Option<Timestamp> {
    let expiry = chain.iter().filter_map(|certificate| not_after(certificate)).min()?;
    metrics::certificate_expiry(port).set(expiry.as_secs() as f64);
    Some(expiry)
}

/// Source: RFC 5280, 4.1.
fn not_after(der: &[u8]) -> Option<Timestamp> {
    let (_, certificate) = elements(der).next()?;
    let (_, signed) = elements(certificate).next()?;
    // The signature algorithm and the issuer come first.
    let (_, validity) = elements(signed).filter(|(tag, _)| *tag == SEQUENCE).nth(2)?;
    let (tag, text) = elements(validity).nth(1)?;

    let text = std::str::from_utf8(text).ok()?;
    let century = match tag {
        UTC_TIME if text < "50" => "20",
        UTC_TIME => "19",
        _ => "",
    };
    let (date, time) = text.split_at_checked("yyyymmdd".len() - century.len())?;
    dates::parse_basic(&format!("{century}{date}T{time}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};
    use std::time::Duration;

    #[test]
    fn both_time_formats_are_read_and_no_corrupt_byte_panics() {
        let key = KeyPair::generate().expect("a key");
        for year in [1999, 2000, 2049, 2050, 9999] {
            let mut params = CertificateParams::default();
            params.not_after = date_time_ymd(year, 12, 31) + Duration::from_secs(45_296);
            let mut der = params.self_signed(&key).expect("a certificate").der().to_vec();
            assert_eq!(not_after(&der).map(|at| at.as_secs() as i64), Some(params.not_after.unix_timestamp()));
            for at in 0..der.len() {
                assert_eq!(not_after(&der[..at]), None);
                der[at] ^= 0x8f;
                not_after(&der);
                der[at] ^= 0x8f;
            }
        }
    }
}
