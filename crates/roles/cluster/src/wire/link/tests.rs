use super::frame::HEAD_BYTES;
use super::handshake::{read_headers, write_headers};
use super::writer::Unsent;
use super::*;
use anabranch_consensus::AppendMessage;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::task::Waker;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

fn options() -> PeerOptions {
    PeerOptions { append_bytes_max: 2 << 20, streams_max: 8, ..PeerOptions::default() }
}

/// Moves the frames of `writer` through a pipe that holds `capacity` bytes.
fn transfer(writer: &mut Writer, capacity: usize) -> Vec<Frame> {
    let ((mut near, mut far), mut reader) = (duplex(capacity), Reader::new(&options()));
    let (mut cx, mut frames) = (Context::from_waker(Waker::noop()), Vec::new());
    loop {
        let is_written = writer.poll_write(&mut cx, &mut near).map(Result::unwrap).is_ready();
        while reader.poll_read(&mut cx, &mut far).map(Result::unwrap).is_ready() {
            frames.extend(std::iter::from_fn(|| reader.next_frame().unwrap()));
        }
        if is_written {
            return frames;
        }
    }
}

/// The frames in `bytes`, and the error that ends them.
fn read_all(mut bytes: &[u8]) -> (Vec<Frame>, io::Error) {
    let (mut reader, mut frames) = (Reader::new(&options()), Vec::new());
    loop {
        match reader.next_frame() {
            Ok(Some(frame)) => frames.push(frame),
            Ok(None) => {
                if let Poll::Ready(Err(error)) = reader.poll_read(&mut Context::from_waker(Waker::noop()), &mut bytes) {
                    return (frames, error);
                }
            }
            Err(error) => return (frames, error),
        }
    }
}

fn fragment(kind: u8, call: u64, body: &[u8], later: u32) -> Vec<u8> {
    [&[kind][..], &call.to_le_bytes(), &(body.len() as u32).to_le_bytes(), &later.to_le_bytes(), body].concat()
}

/// A message whose parts have these sizes, and whose bytes depend on their position.
fn message(call: u64, sizes: &[usize]) -> AppendMessage {
    let pattern: Vec<u8> = (0..251).map(|at| at ^ call as u8).collect();
    let part = |size: &usize| Bytes::from(pattern.repeat(size / 251 + 1)).slice(..*size);
    AppendMessage::new(part(&sizes[0]), sizes[1..].iter().map(part).collect())
}

fn part_size() -> impl Strategy<Value = usize> {
    prop_oneof![0..40_usize, 2_000..2_100_usize, 16_300..16_500_usize, 262_100..262_200_usize, 0..400_000_usize]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(6), ..ProptestConfig::default() })]

    #[test]
    fn interleaved_messages_arrive_whole_in_buffers_of_their_own_size(
        sizes in vec(vec(part_size(), 1..5), 1..5),
        capacity in prop_oneof![500..3_000_usize, 16_000..600_000_usize],
    ) {
        let messages: Vec<_> = (0..).zip(&sizes).map(|(call, sizes)| message(call, sizes)).collect();
        let mut unsent: Vec<_> = (0..).zip(&messages).map(|(call, message)| (call, Unsent::new(message))).collect();
        let mut writer = Writer::default();
        while !unsent.is_empty() {
            let turn = |(call, rest)| Some((call, writer.push_fragment(call, rest, writer::FRAGMENT_BYTES)?));
            unsent = unsent.into_iter().filter_map(turn).collect();
            writer.push(Kind::Ping, 0, &[]);
        }
        let mut frames = transfer(&mut writer, capacity);
        frames.retain(|frame| frame.kind != Kind::Ping);
        frames.sort_by_key(|frame| frame.call);
        prop_assert_eq!(frames.len(), messages.len());
        for (frame, message) in frames.into_iter().zip(messages) {
            let bytes = message.bytes();
            prop_assert!(frame.kind == Kind::Message && frame.body == message.into_bytes());
            prop_assert_eq!(Vec::from(frame.body).capacity(), bytes);
        }
        prop_assert!(!writer.is_full());
    }

    #[test]
    fn small_frames_arrive_in_order_however_the_bytes_are_split(
        frames in vec((0..8_usize, any::<u64>(), vec(any::<u8>(), 0..60)), 0..100),
        capacity in 1..3 * HEAD_BYTES,
    ) {
        let frame = |(kind, call, body): (usize, u64, Vec<u8>)| Frame { kind: Kind::ALL[kind], call, body: body.into() };
        let (frames, mut writer) = (frames.into_iter().map(frame).collect::<Vec<_>>(), Writer::default());
        frames.iter().for_each(|frame| writer.push(frame.kind, frame.call, &[&frame.body]));
        prop_assert_eq!(transfer(&mut writer, capacity), frames);
    }

    #[test]
    fn arbitrary_fragments_yield_no_more_than_their_bytes(
        fragments in vec((0..9_u8, 0..3_u64, vec(any::<u8>(), 0..4), 0..4_u32), 0..20),
        garbage in vec(any::<u8>(), 0..60),
    ) {
        let fragments = fragments.iter().flat_map(|(kind, call, body, later)| fragment(*kind, *call, body, *later));
        let bytes: Vec<u8> = fragments.chain(garbage).collect();
        let (frames, _) = read_all(&bytes);
        prop_assert!(frames.iter().map(|frame| HEAD_BYTES + frame.body.len()).sum::<usize>() <= bytes.len());
    }

    #[test]
    fn headers_read_back_as_written(pairs in vec(("[a-z-]{1,20}", "[ -~]{0,80}"), 0..6), garbage: Vec<u8>) {
        let header = |(name, value): &(String, String)| {
            (HeaderName::try_from(name).unwrap(), HeaderValue::try_from(value).unwrap())
        };
        let (headers, mut bytes) = (pairs.iter().map(header).collect::<HeaderMap>(), Vec::new());
        write_headers(&mut bytes, &headers).now_or_never().unwrap().unwrap();
        bytes.extend(&garbage);
        let mut unread = &bytes[..];
        prop_assert_eq!(read_headers(&mut unread, 1_000).now_or_never().unwrap().unwrap(), headers);
        prop_assert_eq!(unread, &garbage[..]);
        let framed = [&(garbage.len() as u16).to_le_bytes()[..], &garbage[..]].concat();
        let read = read_headers(&mut &framed[..], 50).now_or_never().unwrap();
        prop_assert!(read.is_err() || garbage.len() <= 50);
    }
}

#[test]
fn a_cancelled_call_drops_its_unfinished_message() {
    let begun_and_cancelled = |call| [fragment(3, call, b"begun", 9), fragment(5, call, b"", 0)].concat();
    let (frames, error) = read_all(&(0..20).flat_map(begun_and_cancelled).collect::<Vec<_>>());
    assert!(frames.len() == 20 && frames.iter().all(|frame| frame.kind == Kind::Cancel));
    assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
}

#[test]
fn invalid_fragments_are_rejected() {
    let cases = [
        (fragment(8, 1, b"", 0), "unknown frame kind 8"),
        (fragment(3, 1, b"x", 2 << 20), "exceeds the limit"),
        (fragment(6, 1, &[0; 70_000], 0), "exceeds the limit"),
        (fragment(6, 1, b"x", 1), "unexpected fragment"),
        ((0..9).flat_map(|call| fragment(3, call, b"x", 1)).collect(), "unexpected fragment"),
        ([fragment(3, 1, b"x", 2), fragment(3, 1, b"x", 0)].concat(), "disagree"),
    ];
    for (bytes, reason) in cases {
        let (frames, error) = read_all(&bytes);
        assert!(frames.is_empty() && error.to_string().contains(reason), "{error}");
    }
}

/// An end without calls.
struct Idle<const IS_CALLER: bool>;

impl<const IS_CALLER: bool> Endpoint for Idle<IS_CALLER> {
    const IS_CALLER: bool = IS_CALLER;

    fn receive(&mut self, frame: Frame) -> io::Result<()> {
        Err(frame.unexpected())
    }

    fn send(&mut self, _: &mut Context<'_>, _: &mut Writer) -> bool {
        false
    }

    fn is_done(&self) -> bool {
        false
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_rejects_a_message_at_its_first_fragment() {
    let (caller, mut listener) = duplex(100);
    listener.write_all(&fragment(3, 1, b"x", 1 << 20)).await.unwrap();
    let error = run(Box::new(caller), &mut Idle::<true>, &options()).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
}

/// Forwards bytes in both directions, except that it drops those from `one` after `cut_at`.
async fn forward(mut one: DuplexStream, mut other: DuplexStream, cut_at: Instant) {
    loop {
        tokio::select! {
            Ok(byte) = one.read_u8() => if Instant::now() < cut_at { drop(other.write_u8(byte).await) },
            Ok(byte) = other.read_u8() => drop(one.write_u8(byte).await),
            else => std::future::pending().await,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_link_stays_open_and_the_caller_detects_a_cut_in_either_direction() {
    for cuts_the_caller in [true, false] {
        let ((caller, near), (listener, far), options) = (duplex(100), duplex(100), options());
        let cut_at = Instant::now() + Duration::from_millis(60_500);
        let network = if cuts_the_caller { forward(near, far, cut_at) } else { forward(far, near, cut_at) };
        let caller = async { (run(Box::new(caller), &mut Idle::<true>, &options).await, Instant::now()) };
        let listener = async { (run(Box::new(listener), &mut Idle::<false>, &options).await, Instant::now()) };
        let ((caller, caller_at), (listener, listener_at)) = tokio::select! {
            ended = futures::future::join(caller, listener) => ended,
            () = network => unreachable!("the network closes nothing"),
        };
        assert_eq!([caller, listener].map(|ended| ended.unwrap_err().kind()), [io::ErrorKind::TimedOut; 2]);
        assert!(caller_at > cut_at && caller_at <= cut_at + Duration::from_secs(4));
        assert!(listener_at > cut_at && listener_at <= cut_at + Duration::from_secs(8));
    }
}
