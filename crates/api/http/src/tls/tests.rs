//! Certificate files: generation, permissions and replacement.

use super::*;
use std::os::unix::fs::PermissionsExt;
use tempfile::TempDir;

fn directory() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

fn names() -> Vec<String> {
    vec!["localhost".to_owned(), "127.0.0.1".to_owned()]
}

fn read(directory: &TempDir, name: &str) -> Vec<u8> {
    std::fs::read(directory.path().join(name)).expect("the file is there")
}

#[test]
fn the_first_start_generates_a_certificate_and_the_second_keeps_it() {
    let directory = directory();
    TlsIdentity::self_signed(directory.path(), &names()).expect("generated");
    let first = read(&directory, TlsIdentity::SELF_SIGNED_CERTIFICATE);
    TlsIdentity::self_signed(directory.path(), &names()).expect("kept");
    assert_eq!(read(&directory, TlsIdentity::SELF_SIGNED_CERTIFICATE), first);
}

#[test]
fn the_certificate_does_not_limit_the_usage_of_its_key() {
    let directory = directory();
    TlsIdentity::self_signed(directory.path(), &names()).expect("generated");
    let certificates = read_certificates(&directory.path().join(TlsIdentity::SELF_SIGNED_CERTIFICATE)).expect("read");
    // The object identifiers of keyUsage, 2.5.29.15, and subjectAltName, 2.5.29.17, as DER. Source: RFC 5280, 4.2.1.
    let has = |identifier: &[u8]| certificates[0].windows(identifier.len()).any(|part| part == identifier);
    assert!(has(&[0x06, 0x03, 0x55, 0x1d, 0x11]) && !has(&[0x06, 0x03, 0x55, 0x1d, 0x0f]));
}

#[test]
fn only_the_owner_can_read_the_key() {
    let directory = directory();
    TlsIdentity::self_signed(&directory.path().join("tls"), &names()).expect("generated, with its directory");
    let key = std::fs::metadata(directory.path().join("tls/self-signed.key")).expect("the key is there");
    assert_eq!(key.permissions().mode() & 0o777, 0o600);
}

#[test]
fn a_key_without_a_certificate_is_replaced() {
    let directory = directory();
    TlsIdentity::self_signed(directory.path(), &names()).expect("generated");
    let key = read(&directory, "self-signed.key");
    std::fs::remove_file(directory.path().join(TlsIdentity::SELF_SIGNED_CERTIFICATE)).expect("removed");
    TlsIdentity::self_signed(directory.path(), &names()).expect("generated again");
    assert_ne!(read(&directory, "self-signed.key"), key);
}

#[test]
fn client_certificates_disable_session_resumption() {
    let directory = directory();
    TlsIdentity::self_signed(directory.path(), &names()).expect("generated");
    let certificate = directory.path().join(TlsIdentity::SELF_SIGNED_CERTIFICATE);
    let key = directory.path().join("self-signed.key");
    let identity = TlsIdentity::with_client_authority(&certificate, &key, &certificate).expect("usable");
    assert!(!identity.config().session_storage.can_cache());
}

#[test]
fn missing_wrong_and_mismatched_files_get_distinct_errors() {
    let (ours, other) = (directory(), directory());
    for directory in [&ours, &other] {
        TlsIdentity::self_signed(directory.path(), &names()).expect("generated");
    }
    let certificate = ours.path().join(TlsIdentity::SELF_SIGNED_CERTIFICATE);
    let gone = TlsIdentity::from_files(&certificate, &ours.path().join("gone")).expect_err("no key");
    assert!(gone.to_string().contains("gone"), "{gone}");
    let swapped = TlsIdentity::from_files(&certificate, &certificate).expect_err("a certificate is not a key");
    assert!(matches!(swapped, TlsError::UnreadablePem { .. }), "{swapped}");
    let foreign = TlsIdentity::from_files(&certificate, &other.path().join("self-signed.key"));
    assert!(matches!(foreign, Err(TlsError::InvalidCertificate(_))), "{foreign:?}");
}

#[test]
fn pem_files_may_have_a_bom_and_indentation_and_lack_the_last_newline() {
    let directory = directory();
    let (certificate, key) = self_signed::ensure(directory.path(), &names(), &[]).expect("generated");
    for (path, copies) in [(&certificate, 2), (&key, 1)] {
        let text = std::fs::read_to_string(path).expect("written").trim().replace('\n', "\r\n  ");
        std::fs::write(path, format!("\u{feff}{text}").repeat(copies)).expect("written");
    }
    assert_eq!(read_certificates(&certificate).expect("a chain").len(), 2);
    assert!(TlsIdentity::from_files(&certificate, &key).is_ok());
}

#[test]
fn a_failed_replacement_keeps_the_old_certificate() {
    let directory = directory();
    let identity = TlsIdentity::self_signed(directory.path(), &names()).expect("generated");
    let before = identity.config();
    assert!(identity.replace(Path::new("/gone.crt"), Path::new("/gone.key")).is_err());
    assert!(Arc::ptr_eq(&before, &identity.config()));
    let (certificate, key) = (directory.path().join("self-signed.crt"), directory.path().join("self-signed.key"));
    identity.replace(&certificate, &key).expect("a good pair");
    assert!(!Arc::ptr_eq(&before, &identity.config()));
}

#[test]
fn only_a_missing_required_name_replaces_the_certificate() {
    let directory = directory();
    let start = |host: &str, required: &[&str]| {
        let required: Vec<TlsName> = required.iter().map(|name| name.parse().expect("a name")).collect();
        TlsIdentity::self_signed_requiring(directory.path(), &[host.to_owned()], &required).expect("usable");
        read(&directory, TlsIdentity::SELF_SIGNED_CERTIFICATE)
    };
    let first = start("container-1", &["broker"]);
    assert_eq!(start("container-2", &["broker"]), first);
    let more = ["broker", " Broker.Example. ", "my_service", "192.0.2.1", "2001:db8::1"];
    let second = start("container-2", &more);
    assert_ne!(second, first);
    assert_eq!((start("container-3", &more), start("container-3", &[])), (second.clone(), second));
}

#[test]
fn an_invalid_name_is_rejected_with_its_value() {
    for text in ["", "broker:4568", "https://broker", "*.example", "[::1]", "a b", "bröker"] {
        let error = text.parse::<TlsName>().expect_err(text);
        assert!(error.to_string().starts_with(&format!("{text:?} is not a host name")), "{error}");
    }
}
