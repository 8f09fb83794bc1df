//! Request bodies with `Content-Encoding: gzip`.

use super::*;
use crate::testing::gzip;
use anabranch_memory::MemoryBudget;

fn compressed(mut request: Request<Full<Bytes>>) -> Request<Full<Bytes>> {
    request.headers_mut().insert("content-encoding", "gzip".parse().expect("ASCII"));
    request
}

#[tokio::test]
async fn the_size_limit_applies_to_the_decompressed_body() {
    let limits = HttpLimits { body_bytes_max: 10_000, ..HttpLimits::default() };
    let server = server(HttpOptions { limits, ..options() });
    assert_eq!(server.handle(compressed(signed("Put", gzip(&[7; 10_000])))).await.status(), 200);
    let (status, body) = read(server.handle(compressed(signed("Put", gzip(&[7; 10_001])))).await).await;
    assert!(status == 413 && body.contains("larger than 10000 bytes after decompression"), "{body}");
}

#[tokio::test]
async fn the_decompressed_body_is_charged_while_the_call_runs() {
    let (service, memory) = (FakeService::named("kinesis"), MemoryBudget::new(400_000));
    let options = HttpOptions { memory: memory.clone(), ..options() };
    let server = HttpServer::new(service.clone(), options, Env::simulated(NOW, 1));
    let put = |operation| server.handle(compressed(signed(operation, gzip(&[7; 100_000]))));
    let second = async {
        service.entered.notified().await;
        let status = put("Put").await.status();
        service.release.notify_one();
        status
    };
    assert_eq!(futures::join!(put("Block"), second).1, 503);
    assert_eq!(memory.free_bytes(), 400_000);
    assert_eq!(put("Put").await.status(), 200);
}

#[tokio::test]
async fn a_body_is_decompressed_only_after_its_signature_is_verified() {
    let forged = ClientSigner { secret: "another", ..ClientSigner::default() }.post(JSON, "Put", "not gzip");
    let (_, body) = read(server(options()).handle(compressed(forged)).await).await;
    assert!(body.contains("InvalidSignatureException"), "{body}");
    let (_, body) = read(server(options()).handle(compressed(signed("Put", "not gzip"))).await).await;
    assert!(body.contains("SerializationException") && body.contains("not valid gzip"), "{body}");
}
