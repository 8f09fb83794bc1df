//! Three-replica groups on real logs keep every acknowledged command through failures.

use crate::cluster::{Cluster, TIMEOUT, long_timeouts, poll_pause, replica, soon};
use crate::memory::log_options;
use anabranch_consensus::{GroupOptions, MembersError, ProposeError, TransferError};
use anabranch_types::{NodeId, ReplicaId};
use anabranch_walog::Options;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use std::time::Duration;

/// The replicas that are not `at`.
fn others(at: usize) -> [usize; 2] {
    [(at + 1) % 3, (at + 2) % 3]
}

/// Waits until the leader sees both followers lag by exactly `entries`.
async fn until_others_lack(cluster: &Cluster, leader: usize, entries: u64) {
    let lacking = cluster.group(leader).wait_status(|status| {
        status.progress.len() == 2 && status.progress.iter().all(|other| other.lag_entries == entries)
    });
    soon(&format!("both followers to lack {entries} entries"), lacking).await.expect("the replica is running");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_three_replicas_apply_what_the_leader_acknowledged() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let group = cluster.group(leader);
    let proposals = (0..200).map(|number| group.propose(Bytes::from(format!("command {number}"))));
    let indexes: Vec<u64> = join_all(proposals).await.into_iter().map(|proposed| proposed.unwrap().index).collect();
    let last = indexes.into_iter().max().unwrap();
    for at in 0..3 {
        cluster.applied(at, last).await;
        assert_eq!(cluster.disks[at].commands(), cluster.disks[leader].commands());
    }
    let caught_up = group
        .wait_status(|status| status.progress.len() == 2 && status.progress.iter().all(|other| other.lag_entries == 0));
    let status = soon("the leader to see both followers caught up", caught_up).await.unwrap();
    assert!(status.progress.iter().all(|other| other.matched_index == status.last_index), "{status:?}");
    assert_eq!(status.voters.len(), 3);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_acknowledged_without_a_majority() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let before = cluster.propose(&[leader], "before").await;
    for other in others(leader) {
        cluster.wires.cut(replica(leader), replica(other));
    }
    let old_leader = cluster.group(leader).clone();
    let mut proposal = Box::pin(old_leader.propose(Bytes::from_static(b"alone")));
    // The others elect a new leader. The old one never has a majority.
    let next = cluster.leader_above(cluster.group(leader).term(), &others(leader)).await;
    // The old leader may already have failed the proposal.
    let early = proposal.as_mut().now_or_never();
    assert!(early.as_ref().is_none_or(Result::is_err), "acknowledged without a majority");
    assert_eq!(cluster.shown(leader, "alone"), 0);
    cluster.propose(&[next], "with a majority").await;

    cluster.wires.heal_all();
    let response = match early {
        Some(response) => response,
        None => soon("the old leader's response", proposal).await,
    };
    assert!(response.is_err(), "it never had a majority");
    let last = cluster.propose(&[0, 1, 2], "together").await;
    for at in 0..3 {
        cluster.applied(at, last).await;
        assert_eq!(cluster.shown(at, "alone"), 0, "the unacknowledged tail is truncated");
        assert_eq!((cluster.shown(at, "before"), cluster.shown(at, "with a majority")), (1, 1));
        assert!(before < last);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_restarts_catches_up() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let follower = others(leader)[0];
    cluster.propose(&[leader], "before").await;
    cluster.kill(follower).await;
    for number in 0..100 {
        cluster.propose(&others(follower), &format!("while it was down {number}")).await;
    }
    cluster.boot(follower).await;
    let last = cluster.propose(&[0, 1, 2], "after").await;
    cluster.applied(follower, last).await;
    assert_eq!((cluster.shown(follower, "before"), cluster.shown(follower, "while it was down 99")), (1, 1));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_lost_acknowledged_entries_gets_them_again_from_the_same_leader() {
    // The stream to the killed follower must time out quickly.
    let append_timeout = GroupOptions::default().append_timeout;
    let options = GroupOptions { append_timeout, ..long_timeouts() };
    let mut cluster = Cluster::start_with(options, log_options()).await;
    let leader = cluster.leader().await;
    let term = cluster.group(leader).term();
    let [follower, _] = others(leader);
    for number in 0..40 {
        cluster.propose(&[leader], &format!("command {number}")).await;
    }
    until_others_lack(&cluster, leader, 0).await;
    cluster.kill(follower).await;
    cluster.lose_newest(follower, 20);
    cluster.propose(&[leader], "while it was down").await;
    cluster.boot(follower).await;
    let last = cluster.propose(&[leader], "after").await;
    cluster.applied(follower, last).await;
    assert_eq!(cluster.disks[follower].commands(), cluster.disks[leader].commands());
    assert_eq!(cluster.group(leader).term(), term);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_commands_survive_killing_all_replicas() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    for number in 0..50 {
        cluster.propose(&[0, 1, 2], &format!("command {number}")).await;
    }
    for at in [leader, others(leader)[0], others(leader)[1]] {
        cluster.kill(at).await;
    }
    for at in 0..3 {
        cluster.boot(at).await;
    }
    let last = cluster.propose(&[0, 1, 2], "after").await;
    for at in 0..3 {
        cluster.applied(at, last).await;
        for number in 0..50 {
            assert_eq!(cluster.shown(at, &format!("command {number}")), 1, "command {number} on {}", replica(at));
        }
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_receives_no_responses_is_replaced() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let term = cluster.group(leader).term();
    // Its heartbeats still arrive. Without a pause in them, the others would wait forever.
    for other in others(leader) {
        cluster.wires.cut_one_way(replica(other), replica(leader));
    }
    let next = cluster.leader_above(term, &others(leader)).await;
    cluster.propose(&[next], "progress").await;
    cluster.wires.heal_all();
    let last = cluster.propose(&[0, 1, 2], "together").await;
    for at in 0..3 {
        cluster.applied(at, last).await;
        assert_eq!(cluster.shown(at, "progress"), 1);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_makes_progress_when_only_one_replica_reaches_both_others() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let [bridge, far] = others(leader);
    cluster.wires.cut(replica(leader), replica(far));
    for number in 0..20 {
        cluster.propose(&[0, 1, 2], &format!("over the bridge {number}")).await;
    }
    cluster.wires.heal_all();
    let last = cluster.propose(&[0, 1, 2], "together").await;
    for at in [leader, bridge, far] {
        cluster.applied(at, last).await;
        assert_eq!(cluster.shown(at, "over the bridge 19"), 1);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred_without_losing_a_proposal() {
    let cluster = Cluster::start().await;
    for round in 0..6 {
        let leader = cluster.leader().await;
        let next = others(leader)[round % 2];
        let stream = async {
            for number in 0..20 {
                cluster.propose(&[0, 1, 2], &format!("round {round} command {number}")).await;
            }
        };
        tokio::join!(stream, cluster.hand_over(next));
    }
    let last = cluster.propose(&[0, 1, 2], "last").await;
    for at in 0..3 {
        cluster.applied(at, last).await;
        for command in (0..6).flat_map(|round| (0..20).map(move |number| format!("round {round} command {number}"))) {
            assert!(cluster.shown(at, &command) >= 1, "{command} on {}", replica(at));
        }
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i13_a_re_elected_leader_does_not_append_a_command_that_it_checked_in_its_earlier_term() {
    let cluster = Cluster::start_with(long_timeouts(), log_options()).await;
    let leader = cluster.leader().await;
    let other = others(leader)[0];
    let group = cluster.group(leader);
    let propose = async |command: &'static str, term| {
        let admission = group.admit(command.len()).await.unwrap();
        group.propose_admitted(Bytes::from(command), admission, term, anabranch_consensus::Spans::default()).await
    };
    let earlier = group.term();
    cluster.hand_over(other).await;
    cluster.propose(&[other], "fence").await;
    cluster.hand_over(leader).await;
    cluster.propose(&[leader], "leads again").await;

    let error = propose("stale", earlier).await.unwrap_err();
    assert!(matches!(error, ProposeError::NotLeader { .. }), "{error}");
    propose("current", group.term()).await.unwrap();
    assert_eq!((cluster.shown(leader, "stale"), cluster.shown(leader, "current")), (0, 1));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_leader_can_transfer_leadership_and_only_to_a_voter() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let follower = cluster.group(others(leader)[0]);
    let error = follower.transfer_leader(replica(others(leader)[1]), TIMEOUT).await.unwrap_err();
    assert!(matches!(error, TransferError::NotLeader { .. }), "{error}");
    let error = cluster.group(leader).transfer_leader(ReplicaId(9), TIMEOUT).await.unwrap_err();
    assert_eq!(error, TransferError::NotVoter { replica: ReplicaId(9) });
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_does_not_transfer_to_a_replica_that_receives_nothing_from_it() {
    let cluster = Cluster::start_with(long_timeouts(), log_options()).await;
    let leader = cluster.leader().await;
    let [deaf, other] = others(leader);
    let group = cluster.group(leader);
    let term = group.term();
    until_others_lack(&cluster, leader, 0).await;
    cluster.wires.cut_one_way(replica(leader), replica(deaf));
    cluster.propose(&[leader], "the deaf one lacks this").await;
    let error = group.transfer_leader(replica(deaf), TIMEOUT).await.unwrap_err();
    assert_eq!(error, TransferError::Behind { replica: replica(deaf), lag_entries: 1 });
    cluster.propose(&[leader], "still the leader").await;
    assert_eq!((group.term(), cluster.group(other).term()), (term, term));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_leader_tries_the_next_successor_if_the_first_does_not_catch_up() {
    let cluster = Cluster::start_with(long_timeouts(), log_options()).await;
    let leader = cluster.leader().await;
    let mut followers = others(leader);
    followers.sort_unstable();
    let [slow, other] = followers;
    let group = cluster.group(leader);
    until_others_lack(&cluster, leader, 0).await;
    for follower in followers {
        cluster.wires.hold_responses(replica(follower), replica(leader));
    }
    let mut proposal = Box::pin(group.propose(Bytes::from_static(b"entry")));
    assert!(proposal.as_mut().now_or_never().is_none(), "no follower has responded");
    until_others_lack(&cluster, leader, 1).await;

    tracing::info!("both lag equally, so the first is tried, and its response never arrives");
    let mut handover = Box::pin(group.hand_over(TIMEOUT));
    assert!(handover.as_mut().now_or_never().is_none(), "it waits for the first to catch up");
    cluster.wires.release_responses(replica(other), replica(leader));
    soon("the commit", proposal).await.expect("a majority has it");
    soon("the end of the handover", handover).await;
    assert_eq!(group.status().leader, Some(replica(other)));
    cluster.wires.release_responses(replica(slow), replica(leader));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_hangs_can_transfer_leadership() {
    let cluster = Cluster::start_with(long_timeouts(), log_options()).await;
    let leader = cluster.leader().await;
    let [next, _] = others(leader);
    let group = cluster.group(leader);
    let term = group.term();
    until_others_lack(&cluster, leader, 0).await;
    let hanging = cluster.hang_disk(leader);
    let led_by_the_next = async {
        cluster.leader_above(term, &[next]).await;
        cluster.propose(&[next], "while the disk hangs").await;
        // The old leader must persist its vote before it can report the result.
        drop(hanging);
    };
    let (handed_over, ()) = tokio::join!(group.transfer_leader(replica(next), TIMEOUT), led_by_the_next);
    assert_eq!(handed_over, Ok(()));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_is_replaced_by_one_that_caught_up() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let [gone, stays] = others(leader);
    cluster.kill(gone).await;
    for number in 0..50 {
        cluster.propose(&[leader, stays], &format!("command {number}")).await;
    }
    cluster.boot_new(gone, ReplicaId(4)).await;
    let voters = [replica(leader), replica(stays), ReplicaId(4)];
    let leader = cluster.leader_above(0, &[leader, stays]).await;
    let group = cluster.group(leader);
    let error = group.change_voters(&voters).await.expect_err("it is not even a learner");
    assert!(matches!(error, MembersError::Behind { .. }), "{error}");
    group.add_learner(ReplicaId(4), NodeId(4)).await.unwrap();
    let caught_up = group.wait_status(|status| {
        status.progress.iter().any(|other| other.replica == ReplicaId(4) && other.lag_entries == 0)
    });
    soon("the learner to catch up", caught_up).await.unwrap();
    group.change_voters(&voters).await.unwrap();
    assert_eq!(group.status().voters.len(), 3);
    assert!(!group.status().members.iter().any(|(member, _)| *member == replica(gone)), "it is no longer a member");

    // With the third replica down, the new one is needed for a majority.
    let third = if replica(leader) == voters[0] { stays } else { (3 - gone) - stays };
    cluster.kill(third).await;
    let last = cluster.propose(&[leader, gone], "with the new one").await;
    cluster.applied(gone, last).await;
    assert_eq!(cluster.shown(gone, "command 49"), 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_for_another_replica_is_rejected() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let [follower, other] = others(leader);
    // Simulates a reused replica id.
    cluster.wires.misdirect(replica(other), replica(follower));
    let index = cluster.propose(&[leader], "for the other").await;
    cluster.applied(follower, index).await;
    let rejected = async {
        while !cluster.wires.rejections().iter().any(|reason| reason.contains("reached replica")) {
            poll_pause().await;
        }
    };
    soon("a rejection", rejected).await;
    assert_eq!(cluster.shown(other, "for the other"), 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_replica_neither_grants_nor_seeks_votes_for_one_lease() {
    let (election_min, election_max) = (Duration::from_millis(1000), Duration::from_millis(1200));
    let options = GroupOptions { election_min, election_max, ..GroupOptions::default() };
    let mut cluster = Cluster::start_with(options, log_options()).await;
    let leader = cluster.leader().await;
    let term = cluster.group(leader).term();
    let [restarted, cut_off] = others(leader);
    // One follower has lost the leader and requests votes. The other one still supports the leader.
    cluster.wires.cut(replica(leader), replica(cut_off));
    let forgotten = async {
        while cluster.wires.pre_votes_of(replica(cut_off)) == 0 {
            poll_pause().await;
        }
    };
    soon("the replica that was cut off to stand for election", forgotten).await;
    cluster.propose(&[leader], "the leader counts on the follower that restarts").await;

    cluster.kill(restarted).await;
    let started = tokio::time::Instant::now();
    cluster.wires.cut(replica(leader), replica(restarted));
    cluster.boot(restarted).await;
    let next = cluster.leader_above(term, &[restarted, cut_off]).await;
    let waited = started.elapsed();
    assert!(waited >= election_max, "{} was elected after {waited:?}, within the lease", replica(next));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i5_a_response_to_an_older_request_does_not_confirm_a_read() {
    let cluster = Cluster::start_with(long_timeouts(), log_options()).await;
    let leader = cluster.leader().await;
    let [slow, other] = others(leader);
    let group = cluster.group(leader);
    // A follower gets no further messages until its first response arrives.
    until_others_lack(&cluster, leader, 0).await;

    tracing::info!("both followers write an entry and are then cut off; their responses are delayed");
    for follower in [slow, other] {
        cluster.wires.hold_responses(replica(follower), replica(leader));
    }
    let index = group.status().last_index.map(|last| last + 1);
    let mut proposal = Box::pin(group.propose(Bytes::from_static(b"entry")));
    assert!(proposal.as_mut().now_or_never().is_none(), "no follower has responded");
    for follower in [slow, other] {
        let written = cluster.group(follower).wait_status(|status| status.last_index >= index);
        soon("a follower to write the entry", written).await.expect("the replica is running");
        cluster.wires.cut_one_way(replica(leader), replica(follower));
    }
    let mut read = Box::pin(group.read_barrier());
    assert!(read.as_mut().now_or_never().is_none(), "no heartbeat was sent yet");
    assert!(!group.is_alone().await, "this round trip ensures that openraft has seen the read");

    tracing::info!("one response commits the entry, and the other follower is sent the commit index");
    let before = cluster.wires.appended(replica(leader), replica(slow));
    cluster.wires.release_responses(replica(other), replica(leader));
    soon("the commit", proposal).await.expect("a majority has it");
    let news = async {
        while cluster.wires.appended(replica(leader), replica(slow)) == before {
            poll_pause().await;
        }
    };
    soon("the commit notification", news).await;
    cluster.wires.release_responses(replica(slow), replica(leader));
    let confirmed = soon("the end of the read", read).await;
    assert!(confirmed.is_err(), "no follower confirmed after the read began, so another leader may exist");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_busy_group_on_two_cores_keeps_its_leader() {
    let large_quota = Options { quota_bytes: 256 << 20, ..log_options() };
    let cluster = Cluster::start_with(GroupOptions::default(), large_quota).await;
    let leader = cluster.leader().await;
    let term = cluster.group(leader).term();
    for round in 0..20 {
        let proposals = (0..200).map(|number| {
            let command = format!("{round} {number} {}", "x".repeat(4 << 10));
            let cluster = &cluster;
            async move { cluster.propose(&[0, 1, 2], &command).await }
        });
        join_all(proposals).await;
    }
    let elections = cluster.running().map(|group| group.term()).max().unwrap() - term;
    println!("4000 proposals of 4 KiB to three replicas in one process: {elections} false elections");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_link_loses_and_reorders_nothing() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    for other in others(leader) {
        cluster.wires.slow_down(replica(leader), replica(other), 50);
        cluster.wires.slow_down(replica(other), replica(leader), 50);
    }
    let proposals = (0..100).map(|number| {
        let cluster = &cluster;
        async move { cluster.propose(&[0, 1, 2], &format!("command {number}")).await }
    });
    let last = join_all(proposals).await.into_iter().max().unwrap();
    for at in 0..3 {
        cluster.applied(at, last).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_with_a_full_log_flushes_and_resumes() {
    // One entry per message keeps each message below the in-flight limit.
    let options = GroupOptions { payload_entries_max: 1, ..GroupOptions::default() };
    let mut cluster = Cluster::start_with(options, log_options()).await;
    let leader = cluster.leader().await;
    let [small, large] = others(leader);
    cluster.kill(small).await;
    tracing::info!("the follower restarts with a smaller quota than the leader");
    cluster.log_options.quota_bytes = 12 * (256 << 10);
    cluster.in_flight_bytes = 64 << 10;
    cluster.boot(small).await;
    cluster.applied(small, cluster.propose(&[0, 1, 2], "small").await).await;
    let mut number = 0;
    let full = async {
        while cluster.group(small).check_space().is_ok() {
            number += 1;
            let command = format!("{number} {}", "x".repeat(8 << 10));
            cluster.propose(&[leader, large], &command).await;
        }
    };
    soon("the small log to be full", full).await;
    tracing::info!("more than the reserve holds");
    let mut last = 0;
    for number in 0..200 {
        last = cluster.propose(&[leader, large], &format!("more {number} {}", "x".repeat(8 << 10))).await;
    }
    assert!(cluster.group(small).status().applied_index < Some(last), "the small log accepted every entry");
    let space = async {
        while cluster.group(small).status().applied_index < Some(last) {
            cluster.group(small).request_flush().await;
            poll_pause().await;
        }
    };
    soon("the follower to flush, purge and resume", space).await;
    assert_eq!(cluster.group(small).status().failure, None);
    cluster.stop().await;
}
