use super::file::COPY_BYTES;
use super::*;
use anabranch_runtime::fs::StdFs;
use anabranch_runtime::{Random, SeededRandom};
use tempfile::TempDir;

/// One of the nodes 1 to 3.
struct Member {
    id: NodeId,
    dir: TempDir,
    epochs: Arc<Epochs>,
}

fn open(dir: &Path, incarnation: u64) -> Result<Arc<Epochs>, EpochError> {
    Epochs::open(Arc::new(StdFs), dir, Incarnation(incarnation.into()))
}

fn start(dir: &Path, id: NodeId) -> Arc<Epochs> {
    let epochs = open(dir, id.0).unwrap();
    let peers: Vec<NodeId> = (1..=3).map(NodeId).filter(|peer| *peer != id).collect();
    epochs.track(&peers, NodeId(4));
    epochs
}

fn cluster() -> [Member; 3] {
    [1, 2, 3].map(NodeId).map(|id| {
        let dir = tempfile::tempdir().unwrap();
        Member { id, epochs: start(dir.path(), id), dir }
    })
}

impl Member {
    fn restart(&mut self) {
        self.epochs = start(self.dir.path(), self.id);
    }

    fn image(&self) -> Vec<u8> {
        std::fs::read(&self.epochs.path).unwrap()
    }

    fn restore(&mut self, image: &[u8]) {
        std::fs::write(&self.epochs.path, image).unwrap();
        self.restart();
    }

    /// Announces the epoch to `peer`, and returns whether this node may continue.
    fn call(&self, peer: &Member) -> bool {
        peer.epochs.remember(self.id, self.epochs.announced(peer.id));
        self.epochs.record_reply(peer.id, Some(peer.epochs.remembered(self.id)));
        !self.epochs.is_restored()
    }

    /// Raises, syncs and announces the epoch for `peer`.
    fn advance(&self, peer: &Member) {
        assert!(self.call(peer));
        self.epochs.write().unwrap();
        assert!(self.call(peer));
    }
}

#[test]
fn a_copy_of_the_current_run_is_detected_after_both_nodes_restart() {
    let [mut node, mut peer, _] = cluster();
    node.advance(&peer);
    let image = node.image();
    node.restore(&image);
    node.advance(&peer);
    peer.epochs.write().unwrap();
    peer.restart();
    node.restore(&image);
    assert!(!node.call(&peer));
    assert!(peer.call(&node), "the older memory of a restored node is no objection");
}

#[test]
fn running_and_restarting_with_a_stale_peer_does_not_hide_a_restore() {
    let [mut node, current, stale] = cluster();
    node.advance(&stale);
    let image = node.image();
    node.advance(&current);
    node.restore(&image);
    for _ in 0..4 {
        node.advance(&stale);
        // A build without epochs raises nothing either.
        node.epochs.record_reply(current.id, None);
        node.epochs.write().unwrap();
        node.restart();
    }
    assert!(!node.call(&current));
}

#[tokio::test]
async fn a_detected_directory_stays_rejected_until_it_has_a_new_identity() {
    let [node, ..] = cluster();
    node.epochs.compare(NodeId(2), 1);
    assert!(matches!(node.epochs.restored().await, EpochError::Restored { peer: NodeId(2) }));
    assert!(matches!(open(node.dir.path(), 1), Err(EpochError::Restored { peer: NodeId(2) })));
    open(node.dir.path(), 99).unwrap();
}

#[test]
fn a_node_that_joined_after_the_copy_objects_and_a_removed_node_does_not() {
    let [mut node, peer, removed] = cluster();
    node.advance(&removed);
    node.epochs.track(&[peer.id], NodeId(4));
    node.epochs.write().unwrap();
    // It restarts with a catalog that still has node 3.
    node.restart();
    assert!(node.call(&removed));
    node.epochs.compare(NodeId(4), 1);
    assert!(node.epochs.is_restored());
}

#[test]
fn crashes_delayed_messages_and_one_corrupt_copy_cause_no_objection() {
    let (mut members, random) = (cluster(), SeededRandom::new(1));
    let below = |bound: usize| random.u64() as usize % bound;
    let mut announcements: Vec<(usize, usize, u64)> = Vec::new();
    for _ in 0..400 {
        let one = below(3);
        let other = (one + 1 + below(2)) % 3;
        match below(12) {
            0 => members[one].restart(),
            1 => members[one].epochs.write().unwrap(),
            2 => {
                members[one].epochs.write().unwrap();
                let mut image = members[one].image();
                image[below(2) * COPY_BYTES + below(90)] ^= 0xff;
                members[one].restore(&image);
            }
            3..=7 => announcements.push((one, other, members[one].epochs.announced(members[other].id))),
            _ if announcements.is_empty() => {}
            _ => {
                let (from, to, epoch) = announcements.swap_remove(below(announcements.len()));
                members[to].epochs.remember(members[from].id, epoch);
                assert!(members[from].call(&members[to]));
            }
        }
    }
    let remembered = members.iter().flat_map(|member| (1..=3).map(move |peer| member.epochs.remembered(NodeId(peer))));
    assert!(remembered.max() > Some(1), "the epochs advanced");
}

#[test]
fn the_file_holds_a_bounded_number_of_peers_and_a_single_node_has_none() {
    let dir = tempfile::tempdir().unwrap();
    let epochs = open(dir.path(), 1).unwrap();
    epochs.track(&[], NodeId(2));
    epochs.write().unwrap();
    assert!(!epochs.path.exists());
    let peers: Vec<NodeId> = (2..1_000).map(NodeId).collect();
    epochs.track(&peers, NodeId(1_000));
    for peer in &peers {
        epochs.remember(*peer, peer.0);
    }
    epochs.write().unwrap();
    let read = open(dir.path(), 1).unwrap();
    assert_eq!(peers.iter().filter(|peer| read.remembered(**peer) == peer.0).count(), PEERS_MAX);
}

#[test]
fn a_newer_format_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let rest = vec![VERSION + 1; COPY_BYTES - 4];
    let checksum = crc_fast::crc32_iscsi(&rest).to_be_bytes();
    std::fs::write(dir.path().join(EPOCHS_FILE), [checksum.as_slice(), rest.as_slice()].concat()).unwrap();
    assert!(matches!(open(dir.path(), 1), Err(EpochError::NewerFormat { found: 2, .. })));
}

#[test]
fn a_marked_node_stops_only_if_most_members_are_unmarked() {
    let [node, ..] = cluster();
    let hold = Hold::default();
    hold.set(true);
    node.epochs.pause_during(hold);
    node.epochs.remember(NodeId(2), 5);
    assert_eq!(node.epochs.remembered(NodeId(2)), 0);

    assert!(node.epochs.compare(NodeId(2), 5));
    assert!(!node.epochs.compare(NodeId(2), 0), "it was marked meanwhile");
    assert!(node.epochs.compare(NodeId(3), 5) && !node.epochs.is_restored());
    assert!(node.epochs.compare(NodeId(2), 5) && node.epochs.is_restored());
}
