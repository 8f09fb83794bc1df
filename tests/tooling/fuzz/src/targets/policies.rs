//! Policies, as clients and operators write them.

use crate::input::Input;
use anabranch_policy::{CONSUMER_ACTIONS, Details, Policy, Request, Resource, STREAM_ACTIONS, Source, decide};
use anabranch_types::{AccountId, Region, Tags, Timestamp};

const ARN: &str = "arn:aws:kinesis:us-east-1:000000000000:stream/a";

/// A text either parses to a policy that can evaluate any request, or is rejected with a reason. A policy that is
/// accepted on write also parses on load.
pub fn policies(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let (chosen, millis) = (usize::from(input.byte()), input.u64() >> 20);
    let Ok(text) = std::str::from_utf8(input.rest()) else { return };
    let account = AccountId::DEFAULT;
    let region = Region::parse("us-east-1").expect("a region");
    let tags = Tags::new();
    let path = ["stream/a", "stream/a/consumer/b:1", "channel/a"].get(chosen % 4).copied();
    let request = Request {
        action: STREAM_ACTIONS[chosen % STREAM_ACTIONS.len()],
        resource: path.map_or(Resource::Everything, |path| Resource::Named { account, path }),
        account,
        user: ["a", "b", ""][chosen % 3],
        session: None,
        assumption: None,
        region: &region,
        source: Source { address: Some([10, 0, 0, bytes.len() as u8].into()), is_tls: chosen > 127 },
        now: Timestamp::from_millis(millis),
        tags: (chosen % 2 == 0).then_some(&tags),
        details: Details::adding(&tags),
    };
    let kept = Policy::parse_resource(text);
    for actions in [STREAM_ACTIONS, CONSUMER_ACTIONS] {
        match Policy::validate_resource(text, ARN, actions) {
            Ok(new) => assert_eq!(kept.as_ref(), Ok(&new)),
            Err(error) => assert!(!error.to_string().is_empty()),
        }
    }
    let identity = Policy::parse_identity(text);
    assert!(identity.is_err() || kept.is_err(), "nothing is a policy of both kinds");
    for policy in [identity, kept, Policy::parse_trust(text, &["a"])].into_iter().flatten() {
        let alone = decide(Some(std::slice::from_ref(&policy)), None, &request);
        let as_resource_policy = decide::<Policy>(None, Some(&policy), &request);
        assert!(alone.is_err() || as_resource_policy.is_ok(), "what is allowed is not denied");
    }
}
