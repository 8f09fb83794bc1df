//! A minimal HTTP/1.1 client: one connection, one request at a time, and full control of the bytes.
//!
//! It never retries. A broken connection is an error, and its request has an unknown outcome.

use super::client::headers;
use super::deadline::{self, TIMEOUT};
use serde_json::Value;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

/// Real responses are far smaller.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

pub struct Connection {
    stream: BufReader<TcpStream>,
}

#[derive(Debug, Clone)]
pub struct Response {
    pub status: u16,
    /// Names in lower case, in the order received.
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Connection {
    pub fn open(address: SocketAddr) -> io::Result<Self> {
        Ok(Connection { stream: BufReader::new(socket(address)?) })
    }

    /// Sends `bytes` unchanged.
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(bytes)
    }

    /// Shuts down the write half.
    pub fn end(&mut self) -> io::Result<()> {
        self.stream.get_mut().shutdown(std::net::Shutdown::Write)
    }

    /// Discards input until the node closes the connection.
    pub fn drain(&mut self) {
        // A reset is fine too, because the caller sent garbage.
        let _ended = io::copy(&mut self.stream, &mut io::sink());
    }

    /// Sends one request with these headers and a `content-length`, and reads the response.
    pub fn request(&mut self, line: &str, headers: &[(String, String)], body: &[u8]) -> io::Result<Response> {
        let mut head = format!("{line}\r\n");
        for (name, value) in headers {
            head += &format!("{name}: {value}\r\n");
        }
        head += &format!("content-length: {}\r\n\r\n", body.len());
        let mut request = head.into_bytes();
        request.extend_from_slice(body);
        self.send(&request)?;
        self.response()
    }

    pub fn response(&mut self) -> io::Result<Response> {
        let first = self.line()?;
        let status = first.strip_prefix("HTTP/1.1 ").and_then(|rest| rest.get(..3)).and_then(|code| code.parse().ok());
        let status = status.ok_or_else(|| invalid(format!("invalid status line: {first:?}")))?;
        let mut headers = Vec::new();
        loop {
            let line = self.line()?;
            if line.is_empty() {
                break;
            }
            let (name, value) = line.split_once(':').ok_or_else(|| invalid(format!("invalid header: {line:?}")))?;
            headers.push((name.to_ascii_lowercase(), value.trim().to_owned()));
        }
        let mut response = Response { status, headers, body: Vec::new() };
        let length = response.header("content-length").and_then(|text| text.parse().ok()).unwrap_or(0);
        if length > RESPONSE_BYTES_MAX {
            return Err(invalid(format!("a response of {length} bytes")));
        }
        response.body = vec![0; length];
        self.stream.read_exact(&mut response.body)?;
        Ok(response)
    }

    /// Reads one header line, without its line break.
    fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        if (&mut self.stream).take(RESPONSE_BYTES_MAX as u64).read_line(&mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(line.trim_end_matches(['\r', '\n']).to_owned())
    }
}

impl Response {
    /// Returns the value of the header `name`, which must be lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Whether the node closes the connection after this response.
    pub fn closes(&self) -> bool {
        self.header("connection").is_some_and(|value| value.eq_ignore_ascii_case("close"))
    }

    /// Parses the body as JSON. Returns null if it is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or(Value::Null)
    }

    /// Returns the error code from a JSON or XML body, or an empty string.
    pub fn code(&self) -> String {
        let json = self.json();
        if let Some(name) = json["__type"].as_str() {
            return name.to_owned();
        }
        let text = self.text();
        let element = text.strip_prefix('<').and_then(|rest| rest.split(['>', '/']).next());
        element.unwrap_or_default().to_owned()
    }

    /// Returns the error message, or an empty string.
    pub fn message(&self) -> String {
        let json = self.json();
        json["message"].as_str().or(json["Message"].as_str()).unwrap_or_default().to_owned()
    }

    /// Returns the body as text, for assertion messages.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// Returns the status and body of `GET path`, on a new connection.
pub fn get(address: SocketAddr, path: &str) -> (u16, String) {
    let host = [("host".to_owned(), address.to_string())];
    send_once(address, &format!("GET {path} HTTP/1.1"), &host, b"").expect("a response")
}

/// Returns the status and body of an unsigned API request, on a new connection.
pub fn call(address: SocketAddr) -> (u16, String) {
    try_call(address).expect("a response")
}

/// Waits until the node rejects API requests. It may close a connection instead when it starts to drain.
pub fn wait_until_draining(address: SocketAddr) {
    deadline::until("a draining node", || try_call(address).ok().filter(|(status, _)| *status == 503));
}

/// Opens a socket with timeouts.
pub fn connect(address: SocketAddr) -> TcpStream {
    socket(address).expect("it listens")
}

fn try_call(address: SocketAddr) -> io::Result<(u16, String)> {
    send_once(address, "POST / HTTP/1.1", &headers(address, "ListStreams"), b"{}")
}

fn send_once(address: SocketAddr, line: &str, headers: &[(String, String)], body: &[u8]) -> io::Result<(u16, String)> {
    let response = Connection { stream: BufReader::new(connect(address)) }.request(line, headers, body)?;
    Ok((response.status, response.text()))
}

fn socket(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

fn invalid(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
