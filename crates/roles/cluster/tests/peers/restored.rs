//! Node 1 returns with a data directory from before its first epoch. Node 2 remembers a later one.

use crate::fakes::{Echo, peer, serving};
use crate::net::{Book, Node, TIMEOUT, identity, soon};
use crate::stale_dns::view_of;
use anabranch_cluster::{EpochError, Epochs, PeerOptions, Peers, ViewWatch};
use anabranch_consensus::{MessageKind, Peer, Transport};
use anabranch_runtime::fs::StdFs;
use anabranch_types::NodeId;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

const INTERVAL: Duration = Duration::from_millis(10);
/// The timeout of a call that must fail. A node that stops may leave it without a response.
const REJECTED_WITHIN: Duration = Duration::from_secs(5);

struct Member {
    node: Node,
    book: Arc<Book>,
    epochs: Arc<Epochs>,
    _dir: TempDir,
}

impl Member {
    /// Starts node 1 or 2 without epochs. It does not know the other's address.
    async fn start(number: u64, epoch_every: Duration) -> Member {
        let (dir, book) = (tempfile::tempdir().unwrap(), Arc::new(Book::default()));
        book.write(3 - number, String::new(), identity(3 - number).incarnation);
        let epochs = Epochs::open(Arc::new(StdFs), dir.path(), identity(number).incarnation).unwrap();
        let options = PeerOptions {
            epochs: Some(Arc::clone(&epochs)),
            epoch_every,
            epoch_check_max: TIMEOUT,
            ..PeerOptions::default()
        };
        let node = Node::start(number, &book, serving([Arc::new(Echo(7)) as _]), options).await;
        Member { node, book, epochs, _dir: dir }
    }

    fn learn_address(&self, number: u64, other: &Member) {
        let known = other.book.peer(NodeId(number)).unwrap();
        self.book.write(number, known.address, known.incarnation);
    }

    async fn check(&self) -> Result<(), EpochError> {
        let view = view_of(&["one:1".to_owned(), "two:1".to_owned()]);
        self.node.links.check_epochs(&ViewWatch::new(view)).await
    }

    async fn gets_vote(&self, from: u64, within: Duration) -> bool {
        let to = Peer { node: NodeId(from), ..peer(7) };
        self.node.links.request(to, MessageKind::Vote, Bytes::new(), within).await.is_ok()
    }

    async fn assert_shuts_down(&self) {
        let failure = soon("the shutdown", self.node.env.tasks.failure()).await;
        assert!(failure.to_string().contains("restored from an old copy"), "{failure}");
        assert!(self.node.env.tasks.stopping().is_cancelled(), "its connections are closed");
    }
}

/// Returns the restored node 1, and node 2. Neither knows the other's address.
async fn restored_pair() -> (Member, Member) {
    let (original, other) = (Member::start(1, INTERVAL).await, Member::start(2, INTERVAL).await);
    original.learn_address(2, &other);
    other.learn_address(1, &original);
    assert!(!original.gets_vote(2, 10 * INTERVAL).await, "it sends nothing before its check");
    original.check().await.unwrap();
    other.check().await.unwrap();
    assert!(original.gets_vote(2, TIMEOUT).await && other.gets_vote(1, TIMEOUT).await);
    while other.epochs.remembered(NodeId(1)) == 0 {
        other.node.env.sleep(INTERVAL).await;
    }
    other.book.write(1, String::new(), identity(1).incarnation);
    original.node.stop().await;
    (Member::start(1, TIMEOUT).await, other)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_node_fails_its_start_check() {
    let (restored, other) = soon("an epoch", restored_pair()).await;
    restored.learn_address(2, &other);
    assert!(matches!(restored.check().await, Err(EpochError::Restored { peer: NodeId(2) })));
    restored.node.stop().await;
    other.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_node_gets_no_vote_from_a_peer_that_missed_its_start() {
    let (restored, other) = soon("an epoch", restored_pair()).await;
    restored.check().await.unwrap();
    restored.learn_address(2, &other);
    assert!(!restored.gets_vote(2, REJECTED_WITHIN).await);
    restored.assert_shuts_down().await;
    other.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_node_grants_no_vote_to_a_peer_that_missed_its_start() {
    let (restored, other) = soon("an epoch", restored_pair()).await;
    restored.check().await.unwrap();
    other.learn_address(1, &restored);
    assert!(!other.gets_vote(1, REJECTED_WITHIN).await);
    restored.assert_shuts_down().await;
    other.node.stop().await;
}
