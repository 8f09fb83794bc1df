//! The bucket of the simulated channel, and each node's delivery to it.

use crate::node::Serving;
use anabranch_channel::{BucketCall, BucketClient, Presence};
use anabranch_delivery::Delivery;
use anabranch_runtime::Env;
use anabranch_types::StorageClass;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::read_to_string;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub const BUCKET: &str = "lake";
pub const DEAD_LETTER_PREFIX: &str = "errors/";
/// Long enough for an upload to renew its cursor.
const SLOW_CALL: Duration = Duration::from_secs(4);

/// Whether calls can be slow, fail, or lose their response.
pub static HAS_FAULTS: AtomicBool = AtomicBool::new(true);
/// A process runs one seed, so it has one bucket.
static OBJECTS: Mutex<BTreeMap<String, Bytes>> = Mutex::new(BTreeMap::new());

pub fn start_delivery(serving: &Serving) {
    let node = serving.node;
    let env = serving.env.clone();
    let clock = Arc::clone(&serving.env.clock);
    let storage = Arc::clone(&serving.storage);
    let delivery = Delivery {
        node,
        gateway: serving.gateway.clone(),
        open_bucket: Arc::new(move |_, _| Ok(Box::new(Client(env.clone())))),
        // For a third of the time, a node takes all shards. It then races with their gateways, or replaces dead ones.
        is_down: Box::new(move |other| other != node && clock.monotonic().since_start().as_secs() % 6 < 2),
        leads: Box::new(move |group| storage.hosted(group).is_some_and(|host| host.group().is_leader())),
        env: serving.env.clone(),
    };
    let _metrics = delivery.start();
}

/// The data of all stored records, and of all dead letters.
pub fn contents() -> (Vec<String>, Vec<String>) {
    let mut records = Vec::new();
    let mut dead_letters = Vec::new();
    for (key, body) in OBJECTS.lock().iter().filter(|(_, body)| !body.is_empty()) {
        if key.starts_with(DEAD_LETTER_PREFIX) {
            let text = read_to_string(flate2::read::GzDecoder::new(&body[..])).expect("dead letters are compressed");
            dead_letters.extend(text.lines().map(data_of_dead_letter));
        } else {
            records.extend(String::from_utf8_lossy(body).lines().map(str::to_owned));
        }
    }
    (records, dead_letters)
}

fn data_of_dead_letter(line: &str) -> String {
    let letter: serde_json::Value = serde_json::from_str(line).expect("a dead letter is JSON");
    let encoded = letter["data_base64"].as_str().expect("a dead letter has data");
    String::from_utf8(base64_simd::STANDARD.decode_to_vec(encoded).expect("valid Base64")).expect("records are text")
}

struct Client(Env);

impl Client {
    fn has_fault(&self, one_in: u64) -> bool {
        HAS_FAULTS.load(Ordering::Relaxed) && self.0.random.u64().is_multiple_of(one_in)
    }

    /// Carries a request or a response.
    async fn travel(&self) -> Result<(), String> {
        let latency = if self.has_fault(20) { SLOW_CALL } else { Duration::from_millis(self.0.random.u64() % 100) };
        self.0.sleep(latency).await;
        if self.has_fault(10) { Err("connection reset".to_owned()) } else { Ok(()) }
    }
}

impl BucketClient for Client {
    fn put<'a>(&'a self, key: &'a str, body: Bytes, _: StorageClass) -> BucketCall<'a, ()> {
        Box::pin(async move {
            self.travel().await?;
            let earlier = OBJECTS.lock().insert(key.to_owned(), body.clone());
            if let Some(earlier) = earlier.filter(|earlier| !earlier.is_empty()) {
                assert!(earlier == body, "a channel replaced {key} with other content");
                tracing::info!(key, "a channel repeated an upload");
            }
            self.travel().await
        })
    }

    fn presence<'a>(&'a self, key: &'a str) -> BucketCall<'a, Presence> {
        Box::pin(async move {
            self.travel().await?;
            let bytes = OBJECTS.lock().get(key).map(|body| body.len() as u64);
            self.travel().await?;
            Ok(match bytes {
                _ if self.has_fault(3) => Presence::Unknown,
                Some(bytes) => Presence::Stored { bytes },
                None => Presence::Missing,
            })
        })
    }
}
