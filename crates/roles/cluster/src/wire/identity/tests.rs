//! Each mismatch is rejected with its field, on both sides.

use super::*;
use http::Uri;
use std::net::Ipv4Addr;

const HOME: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const AWAY: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));

/// Knows nodes 1 and 2, whose incarnations equal their ids.
struct Known;

impl Peers for Known {
    fn peer(&self, node: NodeId) -> Option<PeerAddress> {
        (node.0 <= 2).then(|| PeerAddress { address: String::new(), incarnation: Incarnation(node.0.into()) })
    }

    fn may_be_new(&self, node: NodeId) -> bool {
        node.0 > 2
    }
}

fn node(number: u64, secret: Option<&str>) -> Identification {
    let this =
        NodeIdentity { cluster: ClusterId(1 << 100), node: NodeId(number), incarnation: Incarnation(number.into()) };
    let secret = secret.map(|text| SharedSecret::new(text.as_bytes()).unwrap());
    Identification { this, secret, listens_at: String::new(), epochs: None }
}

fn headers(header: (HeaderName, HeaderValue)) -> HeaderMap {
    HeaderMap::from_iter([header])
}

fn origin() -> Uri {
    Uri::from_static("http://node:4600/")
}

/// The listener's nonce for the connection.
const NONCE: Nonce = Nonce(1 << 77);

/// Node 2's verdict on a call from `caller` to `to`.
fn called(
    caller: &Identification,
    to: u64,
    origin: IpAddr,
    secret: Option<&str>,
) -> Result<NodeIdentity, RejectedField> {
    let headers = headers(caller.caller_header(NodeId(to), NONCE));
    node(2, secret).check_caller(&headers, origin, NONCE, &Known, false).map_err(|rejection| rejection.field)
}

const SECRET: Option<&str> = Some("a secret of the cluster");

#[test]
fn a_valid_caller_is_authenticated() {
    let caller = node(1, SECRET);
    assert_eq!(called(&caller, 2, AWAY, SECRET), Ok(caller.this));
    let caller = node(1, None);
    assert_eq!(called(&caller, 2, HOME, None), Ok(caller.this));
}

#[test]
fn an_invalid_caller_is_rejected_with_the_field() {
    let with = |change: fn(&mut NodeIdentity)| {
        let mut caller = node(1, SECRET);
        change(&mut caller.this);
        called(&caller, 2, AWAY, SECRET).unwrap_err()
    };
    assert_eq!(with(|caller| caller.cluster = ClusterId(9)), RejectedField::Cluster);
    assert_eq!(with(|caller| caller.node = NodeId(3)), RejectedField::SenderNode);
    assert_eq!(with(|caller| caller.incarnation = Incarnation(9)), RejectedField::Incarnation);
    assert_eq!(called(&node(1, SECRET), 1, AWAY, SECRET), Err(RejectedField::ReceiverNode));
    assert_eq!(called(&node(1, Some("another secret, as long")), 2, HOME, SECRET), Err(RejectedField::Secret));
    assert_eq!(called(&node(1, None), 2, HOME, SECRET), Err(RejectedField::Secret));
    assert_eq!(called(&node(1, SECRET), 2, HOME, None), Err(RejectedField::Secret));
    assert_eq!(called(&node(1, None), 2, AWAY, None), Err(RejectedField::Origin));
}

#[test]
fn a_tag_cannot_be_reused_for_another_call() {
    let stolen = headers(node(1, SECRET).caller_header(NodeId(2), NONCE));
    let rejection = node(2, SECRET).check_caller(&stolen, HOME, Nonce(5), &Known, false).unwrap_err();
    assert_eq!(rejection.field, RejectedField::Secret, "on another connection");
    let mut caller: proto::Caller = header(&stolen, CALLER).unwrap();
    caller.to_node = 1;
    let moved = headers((HeaderName::from_static(CALLER), binary(&caller)));
    let rejection = node(1, SECRET).check_caller(&moved, HOME, NONCE, &Known, false).unwrap_err();
    assert_eq!(rejection.field, RejectedField::Secret, "to another node");
    caller = proto::Caller { to_node: 2, address: "elsewhere:1".to_owned(), ..caller };
    let lured = headers((HeaderName::from_static(CALLER), binary(&caller)));
    let rejection = node(2, SECRET).check_caller(&lured, HOME, NONCE, &Known, false).unwrap_err();
    assert_eq!(rejection.field, RejectedField::Secret, "from another address");
}

#[test]
fn a_join_request_is_valid_only_on_its_own_connection() {
    let mut joiner = node(0, SECRET);
    joiner.this = NodeIdentity::joining(Incarnation(7));
    let request = headers(joiner.caller_header(NodeIdentity::ANY_NODE, NONCE));
    assert_eq!(node(1, SECRET).check_joiner(&request, AWAY, NONCE, &Known), Ok(joiner.this));
    let rejection = node(2, SECRET).check_joiner(&request, AWAY, Nonce(5), &Known).unwrap_err();
    assert_eq!(rejection.field, RejectedField::Secret);
}

#[test]
fn a_greeting_authenticates_only_the_expected_listener() {
    let caller = node(1, SECRET);
    let greeted = |listener: &Identification, to: u64, client_nonce: u128| {
        // Use a greeting that the listener accepts: an impostor would respond regardless.
        let greeting = listener.greet(&origin(), Nonce(3), None);
        let response = listener.respond_to_greeting(greeting.headers(), NONCE, None).unwrap();
        caller
            .check_greeting(response.headers(), NodeId(to), Nonce(client_nonce), None)
            .map_err(|rejection| rejection.field)
    };
    assert_eq!(greeted(&node(2, SECRET), 2, 3), Ok(NONCE));
    assert_eq!(greeted(&node(2, SECRET), 0, 3), Ok(NONCE), "a joining node accepts any listener");
    assert_eq!(greeted(&node(2, SECRET), 3, 3), Err(RejectedField::ReceiverNode));
    assert_eq!(greeted(&node(2, SECRET), 2, 4), Err(RejectedField::Secret), "a response to another greeting");
    assert_eq!(greeted(&node(2, Some("another secret, as long")), 2, 3), Err(RejectedField::Secret));
    assert_eq!(greeted(&node(2, None), 2, 3), Err(RejectedField::Secret));
    let silent = caller.check_greeting(&HeaderMap::new(), NodeId(2), NONCE, None).unwrap_err();
    assert_eq!(silent.field, RejectedField::Identity);
}

#[test]
fn nodes_talk_while_their_secret_changes_step_by_step() {
    let secret = |text: &str| SharedSecret::new(text.as_bytes()).unwrap();
    let (old, new) = (secret("the secret so far"), secret("the secret to come"));
    let steps = [old.clone(), old.clone().or(new.clone()), new.clone().or(old), new];
    let at = |step: usize, number| Identification { secret: Some(steps[step].clone()), ..node(number, None) };
    // In the last pair the caller knows only the new secret, so the response must not use the old one.
    for (from, to) in [(0, 1), (1, 0), (1, 2), (2, 1), (2, 3), (3, 2), (3, 1)] {
        let (caller, listener) = (at(from, 1), at(to, 2));
        let greeting = caller.greet(&origin(), Nonce(3), None);
        let response = listener.respond_to_greeting(greeting.headers(), NONCE, None).unwrap();
        assert_eq!(caller.check_greeting(response.headers(), NodeId(2), Nonce(3), None), Ok(NONCE));
        let call = headers(caller.caller_header(NodeId(2), NONCE));
        assert_eq!(listener.check_caller(&call, AWAY, NONCE, &Known, false), Ok(caller.this));
    }
}

#[test]
fn a_caller_without_the_secret_gets_no_tag_to_guess_against() {
    for outsider in [node(1, None), node(1, Some("another secret, as long"))] {
        let greeting = outsider.greet(&origin(), Nonce(3), None);
        let rejection = node(2, SECRET).respond_to_greeting(greeting.headers(), NONCE, None).unwrap_err();
        assert_eq!(rejection.field, RejectedField::Secret);
    }
}

#[test]
fn missing_duplicate_or_malformed_headers_are_rejected() {
    let rejected =
        |headers: &HeaderMap| node(2, None).check_caller(headers, HOME, NONCE, &Known, false).unwrap_err().field;
    assert_eq!(rejected(&HeaderMap::new()), RejectedField::Identity);
    for broken in ["", "%%%", "AAAA", "/////w"] {
        let value = HeaderValue::from_static(broken);
        assert_eq!(rejected(&headers((HeaderName::from_static(CALLER), value))), RejectedField::Identity, "{broken}");
    }
    let (name, value) = node(1, None).caller_header(NodeId(2), NONCE);
    let mut doubled = HeaderMap::new();
    doubled.append(name.clone(), value.clone());
    doubled.append(name, value);
    assert_eq!(rejected(&doubled), RejectedField::Identity);
}

#[test]
fn only_a_response_from_the_called_node_is_accepted() {
    let caller = node(1, SECRET);
    let respond = |change: fn(&mut NodeIdentity)| {
        let mut responder = node(2, SECRET);
        change(&mut responder.this);
        let headers = headers(responder.responder_header());
        caller.check_responder(&headers, NodeId(2), Incarnation(2)).map_err(|rejection| rejection.field)
    };
    assert_eq!(respond(|_| {}), Ok(()));
    assert_eq!(respond(|responder| responder.cluster = ClusterId(9)), Err(RejectedField::Cluster));
    assert_eq!(respond(|responder| responder.node = NodeId(3)), Err(RejectedField::ReceiverNode));
    assert_eq!(respond(|responder| responder.incarnation = Incarnation(9)), Err(RejectedField::Incarnation));
}
