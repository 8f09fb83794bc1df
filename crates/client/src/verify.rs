//! Recognises a server that is not an Anabranch node, such as another Kinesis emulator on the same port.

use crate::{Connection, Error};
use anabranch_proto::health::v1::HealthCheckRequest;
use anabranch_proto::health::v1::health_client::HealthClient;
use http::header::CONTENT_TYPE;
use http::{Request, Uri};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const SERVICE: &str = "anabranch.v1.Streams";
/// A gRPC message without fields.
const EMPTY_MESSAGE: &str = "\0\0\0\0\0";
const UNIMPLEMENTED: &str = "12";
/// The HTTP statuses of a proxy whose nodes are busy or down.
const TRANSIENT: [u16; 4] = [429, 502, 503, 504];
/// The first byte of a TLS alert.
const TLS_ALERT: u8 = 0x15;

/// Describes what shows that the server is not a node. Returns `None` when in doubt, because a retry may then succeed.
pub(crate) async fn foreign(connection: &Connection) -> Option<String> {
    let request = HealthCheckRequest { service: SERVICE.to_owned() };
    if HealthClient::new(connection.clone()).check(request).await.is_ok() {
        return None;
    }
    // A proxy may forward only our own services.
    if let Ok(finding) = call(connection).await {
        return finding;
    }
    // A forwarded port accepts connections and closes them while its node starts. Only a response is evidence.
    let first = first_byte_over_http1(connection.endpoint()).await?;
    let finding = match first {
        TLS_ALERT => "it expects TLS, which needs https://",
        _ => "it responds, but not in HTTP/2",
    };
    // The node may have started in between.
    call(connection).await.unwrap_or_else(|_| Some(finding.to_owned()))
}

/// Fails if there is no HTTP/2 response.
async fn call(connection: &Connection) -> Result<Option<String>, Error> {
    let request = Request::post(format!("/{SERVICE}/ListStreams")).header(CONTENT_TYPE, "application/grpc");
    let request = request.header("te", "trailers").body(EMPTY_MESSAGE.to_owned()).expect("a constant request is valid");
    let response = connection.send(request).await?;
    let status = response.status();
    let headers = response.headers();
    Ok(if headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc")) {
        let is_missing = headers.get("grpc-status").is_some_and(|code| code == UNIMPLEMENTED);
        is_missing.then(|| format!("its gRPC server has no {SERVICE}"))
    } else {
        (!TRANSIENT.contains(&status.as_u16())).then(|| format!("it responds to gRPC with plain HTTP ({status})"))
    })
}

/// Only for `http://`. Over TLS, a server without HTTP/2 fails the handshake.
async fn first_byte_over_http1(endpoint: &str) -> Option<u8> {
    let uri = endpoint.trim().parse().ok().filter(|uri: &Uri| uri.scheme_str() == Some("http"))?;
    let address = format!("{}:{}", uri.host()?, uri.port_u16().unwrap_or(80));
    let mut socket = TcpStream::connect(&address).await.ok()?;
    socket.write_all(format!("GET /health/live HTTP/1.1\r\nhost: {address}\r\n\r\n").as_bytes()).await.ok()?;
    socket.read_u8().await.ok()
}
