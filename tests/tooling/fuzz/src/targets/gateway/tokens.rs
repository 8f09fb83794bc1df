//! Opaque shard iterators and page tokens: arbitrary strings, and valid tokens with arbitrary contents.

use super::world::{NOW, STREAM, TOKEN_SECRET, World, of_default_account};
use crate::input::Input;
use crate::time;
use anabranch_service::{ApiError, ErrorCode, Kinesis, ListShards, ListStreams, ShardPage};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

/// The purpose of a token, which is authenticated.
const ITERATOR: u8 = 1;
const PAGE: u8 = 2;

/// Encrypts a token:
///
/// ```text
/// token = base64 of: version u8 = 1 | key id u32 LE | nonce 12 | AES-256-GCM(contents) | tag 16
/// ```
/// The version, the key ID and the purpose are authenticated.
fn encrypt(purpose: u8, key_id: u32, contents: &[u8]) -> Vec<u8> {
    let mut token = vec![1];
    token.extend_from_slice(&key_id.to_le_bytes());
    let aad = Aad::from([&token[..], &[purpose]].concat());
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &TOKEN_SECRET).expect("32 bytes"));
    let mut encrypted = contents.to_vec();
    let nonce = Nonce::assume_unique_for_key([3; NONCE_LEN]);
    key.seal_in_place_append_tag(nonce, aad, &mut encrypted).expect("a short text");
    token.extend_from_slice(&[3; NONCE_LEN]);
    token.extend_from_slice(&encrypted);
    token
}

/// Decrypts an iterator.
fn decrypt(token: &str) -> Vec<u8> {
    let token = base64_simd::STANDARD.decode_to_vec(token).expect("base64");
    let nonce = Nonce::try_assume_unique_for_key(&token[5..17]).expect("12 bytes");
    let aad = Aad::from([&token[..5], &[ITERATOR]].concat());
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &TOKEN_SECRET).expect("32 bytes"));
    let mut encrypted = token[17..].to_vec();
    key.open_in_place(nonce, aad, &mut encrypted).expect("it was encrypted here").to_vec()
}

/// Passes `token` to each operation that takes one.
async fn tried(world: &World, token: &str) -> [Result<Option<String>, ApiError>; 3] {
    let context = of_default_account();
    let page = ShardPage::Next { token: token.to_owned(), stream_name: None, stream_arn: None };
    let streams = ListStreams { limit: Some(1), after: None, next_token: Some(token.to_owned()) };
    let shards = ListShards { page, max_results: Some(1) };
    [
        world.read(token).await.map(|slice| slice.next.map(|next| next.0)),
        world.gateway.list_shards(&context, shards).await.map(|page| page.next_token),
        world.gateway.list_streams(&context, streams).await.map(|page| page.next_token),
    ]
}

fn is_rejected(result: &Result<Option<String>, ApiError>) -> bool {
    matches!(result, Err(ApiError { code: ErrorCode::InvalidArgument, .. }))
}

/// An operation accepts only tokens that were issued for it. A valid iterator is rejected or reads from its position.
pub fn tokens(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let (kind, script) = (input.byte() % 5, input.short());
    time::run(async {
        let world = World::new(script);
        match kind {
            0 => forged(&world, &String::from_utf8_lossy(input.rest())).await,
            1 => forged(&world, &base64_simd::STANDARD.encode_to_string(input.rest())).await,
            2 => corrupt(&world, &mut input).await,
            3 => position(&world, &mut input).await,
            _ => contents(&world, &mut input).await,
        }
    });
}

async fn forged(world: &World, text: &str) {
    let tried = tried(world, text).await;
    assert!(tried.iter().all(is_rejected), "{text:?} is a token: {tried:?}");
    assert!(world.nodes.take_calls().is_empty(), "{text:?} was read");
}

/// A valid token with one bit flipped or its end cut off.
async fn corrupt(world: &World, input: &mut Input<'_>) {
    let (purpose, at, bit) = (input.byte() % 3, usize::from(input.u16()), input.byte());
    let mut token = encrypt(purpose, 1, &good(0));
    let at = at % token.len();
    if bit & 8 != 0 {
        token.truncate(at);
    } else {
        // A flip in the key ID names a key that does not exist.
        token[at] ^= 1 << (bit & 7);
    }
    forged(world, &base64_simd::STANDARD.encode_to_string(token)).await;
}

/// The plaintext of an iterator at position `next`.
fn good(next: u64) -> Vec<u8> {
    let mut contents = vec![1];
    contents.extend_from_slice(&STREAM.0.to_le_bytes());
    contents.extend_from_slice(&1_u32.to_le_bytes());
    contents.extend_from_slice(&next.to_le_bytes());
    contents.extend_from_slice(&NOW.as_millis().to_le_bytes());
    contents.extend_from_slice(b"orders");
    contents
}

/// An iterator reads from its position, and the next iterator does not go backwards.
async fn position(world: &World, input: &mut Input<'_>) {
    let next = input.u64();
    let token = base64_simd::STANDARD.encode_to_string(encrypt(ITERATOR, 1, &good(next)));
    let [read, pages @ ..] = tried(world, &token).await;
    assert!(pages.iter().all(is_rejected), "an iterator was accepted as a page token");
    let from = world.take_read_from();
    if next >> 63 != 0 {
        return assert!(is_rejected(&read) && from.is_none(), "{read:?}");
    }
    assert_eq!(from, Some(next));
    if let Ok(Some(following)) = read {
        let contents = decrypt(&following);
        let (same, follows) = (good(next), u64::from_le_bytes(contents[13..21].try_into().expect("8 bytes")));
        assert!(follows >= next, "{follows} follows {next}");
        assert_eq!((&contents[..13], &contents[21..]), (&same[..13], &same[21..]));
    }
}

/// Arbitrary contents, encrypted for an arbitrary purpose.
async fn contents(world: &World, input: &mut Input<'_>) {
    let (purpose, key_id) = (input.byte() % 4, input.byte() % 3);
    let token = encrypt(purpose, u32::from(key_id), input.rest());
    let [read, shards, streams] = tried(world, &base64_simd::STANDARD.encode_to_string(token)).await;
    if purpose != ITERATOR || key_id != 1 {
        assert!(is_rejected(&read), "{read:?}");
    }
    if purpose != PAGE || key_id != 1 {
        assert!(is_rejected(&shards) && is_rejected(&streams), "{shards:?} {streams:?}");
    }
    assert!(shards.is_err() || streams.is_err(), "a token is valid for only one listing");
}
