"""Leases while the coordination group is slow, or has no majority."""

import signal
import time

import grpc
import grpc_stubs
import pytest
import syncs
from cluster import wait_until
from grpc_stubs import pb
from places import SYNCS, places

pytestmark = [pytest.mark.slow]

LEASE_SECONDS = 6
CALL_SECONDS_MAX = 120
GROUP = pb.GroupRef(stream={"name": "orders"}, name="billing")


class _Worker:
    """It renews only when the test tells it to."""

    def __init__(self, api, name):
        self.stub = grpc_stubs.consumer_groups(api)
        request = pb.ConsumeRequest(group=GROUP, worker_name=name, lease_time={"seconds": LEASE_SECONDS})
        self.events = self.stub.Consume(request, timeout=CALL_SECONDS_MAX)
        self.worker = next(self.events).heartbeat.worker

    def granted(self):
        return next(event.granted.lease for event in self.events if event.HasField("granted"))

    def renew(self):
        self.stub.Renew(pb.RenewRequest(worker=self.worker), timeout=CALL_SECONDS_MAX)

    def holds(self, lease):
        try:
            return not self.stub.Checkpoint(pb.CheckpointRequest(lease=lease), timeout=CALL_SECONDS_MAX).revoked
        except grpc.RpcError as error:
            if error.code() == grpc.StatusCode.ABORTED:
                return False
            raise

    def members(self):
        request = pb.DescribeConsumerGroupRequest(group=GROUP)
        return set(self.stub.DescribeConsumerGroup(request, timeout=CALL_SECONDS_MAX).workers)


@pytest.fixture
def cluster(tmp_path, make_cluster):
    if syncs.lacking():
        pytest.skip(syncs.lacking())
    with places(tmp_path / "places", 3, [SYNCS]) as (three, _):
        started = make_cluster().start_at(three, "orders:1")
        yield started
        for place in three:
            place.syncs.heal()


def _freeze(members):
    for member in members:
        member.signal(signal.SIGSTOP)
    return lambda: [member.signal(signal.SIGCONT) for member in members]


def _stall_disks(members):
    for member in members:
        member.place.syncs.take(1_500 * LEASE_SECONDS)
    return lambda: [member.place.syncs.heal() for member in members]


@pytest.mark.parametrize("outage", ["lost majority", "frozen cluster", "stalled disks"])
def an_outage_does_not_count_against_a_worker_and_a_dead_one_expires_after_it(cluster, outage):
    leader = cluster.leader(cluster.coordination)
    alive = _Worker(leader.api, "alive")
    lease = alive.granted()
    _Worker(leader.api, "dead")
    assert alive.holds(lease)

    followers = [member for member in cluster.running() if member is not leader]
    if outage == "stalled disks":
        end_outage = _stall_disks(followers)
        # A leader notices the stall only once an entry waits. This one belongs to no worker.
        other = pb.DeleteConsumerGroupRequest(group=pb.GroupRef(stream={"name": "orders"}, name="other"))
        with pytest.raises(grpc.RpcError):
            alive.stub.DeleteConsumerGroup(other, timeout=1)
    else:
        end_outage = _freeze(followers if outage == "lost majority" else cluster.running())
    time.sleep(1.5 * LEASE_SECONDS)
    end_outage()

    def has_only_the_live_worker():
        try:
            assert alive.holds(lease)
            return alive.members() == {"alive"}
        except grpc.RpcError as error:
            assert error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.INTERNAL)
            return False

    wait_until(has_only_the_live_worker, "the expiry of the dead worker")


def a_checkpoint_that_arrives_in_time_keeps_its_lease_although_it_commits_too_late(cluster):
    leader = cluster.leader(cluster.coordination)
    worker = _Worker(leader.api, "worker")
    lease = worker.granted()
    for member in cluster.running():
        member.place.syncs.take(1_200)

    renewed_at = time.monotonic()
    worker.renew()
    time.sleep(max(0, renewed_at + LEASE_SECONDS - 0.6 - time.monotonic()))
    assert worker.holds(lease)
    # An expiry that was proposed during the first checkpoint would precede this one in the log.
    assert worker.holds(lease)
