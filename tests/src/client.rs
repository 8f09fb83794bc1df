//! A minimal client for the Kinesis JSON protocol.

use crate::http::{Connection, Response};
use crate::signer::Signer;
use serde_json::Value;
use std::io;
use std::net::SocketAddr;

/// The access key that the test `server` requires. `dev` accepts any.
pub const ACCESS_KEY: &str = "anabranch";
/// The secret that belongs to [`ACCESS_KEY`].
pub const SECRET_KEY: &str = "the-secret-of-the-tests";

/// A client with one connection, opened on demand.
pub struct Client {
    address: SocketAddr,
    signer: Signer,
    connection: Option<Connection>,
}

impl Client {
    /// Creates a client with valid credentials.
    pub fn new(address: SocketAddr) -> Self {
        Client::signing(address, Signer::new(ACCESS_KEY, SECRET_KEY))
    }

    /// Creates a client that signs with `signer`.
    pub fn signing(address: SocketAddr, signer: Signer) -> Self {
        Client { address, signer, connection: None }
    }

    /// Calls `operation` with a JSON body.
    ///
    /// # Errors
    /// The connection failed, so the outcome is unknown.
    pub fn call(&mut self, operation: &str, body: &Value) -> io::Result<Response> {
        self.post(operation, body.to_string().as_bytes())
    }

    /// Calls `operation` and returns the body of its successful response.
    ///
    /// # Panics
    /// If the call fails.
    pub fn must(&mut self, operation: &str, body: &Value) -> Value {
        let response = self.call(operation, body).unwrap_or_else(|error| panic!("{operation}: {error}"));
        assert_eq!(response.status, 200, "{operation}: {}", response.text());
        response.json()
    }

    /// Calls `operation` with any body.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub fn post(&mut self, operation: &str, body: &[u8]) -> io::Result<Response> {
        let headers = self.signer.sign(headers(self.address, operation), body);
        self.send("POST / HTTP/1.1", &headers, body)
    }

    /// Sends a request with exactly these headers.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub fn send(&mut self, line: &str, headers: &[(String, String)], body: &[u8]) -> io::Result<Response> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(self.address)?,
        };
        let response = connection.request(line, headers, body)?;
        if !response.closes() {
            self.connection = Some(connection);
        }
        Ok(response)
    }
}

/// Returns the unsigned headers of a call.
pub fn headers(address: SocketAddr, operation: &str) -> Vec<(String, String)> {
    let target = format!("Kinesis_20131202.{operation}");
    let headers = [
        ("host", address.to_string()),
        ("content-type", "application/x-amz-json-1.1".to_owned()),
        ("x-amz-target", target),
    ];
    headers.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}
