//! A minimal client for the Kinesis JSON protocol.

use super::http::{Connection, Response};
use super::signer::Signer;
use serde_json::Value;
use std::io;
use std::net::SocketAddr;

/// The access key that the test `server` requires. `dev` accepts any.
pub const ACCESS_KEY: &str = "anabranch";
pub const SECRET_KEY: &str = "the-secret-of-the-tests";

/// A client with valid credentials and one connection, opened on demand.
pub struct Client {
    address: SocketAddr,
    connection: Option<Connection>,
}

impl Client {
    pub fn new(address: SocketAddr) -> Self {
        Client { address, connection: None }
    }

    /// Calls `operation` with a JSON body.
    ///
    /// # Errors
    /// The connection failed, so the outcome is unknown.
    pub fn call(&mut self, operation: &str, body: &Value) -> io::Result<Response> {
        let body = body.to_string().into_bytes();
        let headers = Signer::new(ACCESS_KEY, SECRET_KEY).sign(headers(self.address, operation), &body);
        self.send("POST / HTTP/1.1", &headers, &body)
    }

    /// Calls `operation` and returns the body of its successful response.
    pub fn must(&mut self, operation: &str, body: &Value) -> Value {
        let response = self.call(operation, body).unwrap_or_else(|error| panic!("{operation}: {error}"));
        assert_eq!(response.status, 200, "{operation}: {}", response.text());
        response.json()
    }

    /// Sends a request with exactly these headers.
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
