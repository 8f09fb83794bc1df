"""One node of a cluster cannot use the tier, or finds that another process uses it in its name."""

import re

import pytest
import tiered
from cluster import wait_until
from data_commands import Commands
from tiered import LOCAL, put_object, read

OLDER_NOTE = f"{1:015} {0:032x}"
# Two rounds of a node's checks, which take far longer than the grace period here.
REQUESTS_OF_TWO_ROUNDS = 9


@pytest.fixture
def tier(tmp_path):
    return tmp_path / "tier"


@pytest.fixture
def cluster(start_cluster, tier):
    return start_cluster("--no-limits", f"--tier={tier}", "--tier-grace=1s", LOCAL, "--stream=orders:12")


def _leads(cluster, node):
    return any(group not in (0, cluster.coordination) and leader == node for group, leader in cluster.leaders().items())


def _backlog(api):
    return tiered.storage(api, "orders")["tier"]["backlog_bytes"]


def _with_tier(command, location):
    """The start command with another location, or with no tier."""
    kept = [part for flag, part in zip(["", *command], command) if not re.match("--tier[^=]*$", flag)]
    return [part for part in kept if not part.startswith("--tier")] + ([f"--tier={location}"] if location else [])


@pytest.mark.parametrize("location", ["other", None])
def a_node_with_a_wrong_or_missing_tier_gives_up_its_groups_and_holds_releases_until_it_is_corrected(cluster, tier, tmp_path, location):
    api, node = cluster.nodes[1].api, cluster.nodes[3]
    records = put_object(api, "orders", count=100)
    command = node.start_command
    node.stop()
    node.start_command = _with_tier(command, location and tmp_path / location)
    node.start()
    wait_until(lambda: _leads(cluster, node.id), "a leadership of the node")
    wait_until(lambda: not _leads(cluster, node.id), "the transfers")
    uploaded = len(tiered.objects(tier))
    records |= tiered.put(api, "orders", count=100)
    wait_until(lambda: len(tiered.objects(tier)) > uploaded and not _backlog(api), "the upload")
    assert read(node.api, "orders") == records
    assert b"the tier fails on node 3" in Commands(api).run("health").stdout
    assert not _leads(cluster, node.id)
    assert tiered.storage(api, "orders")["stored_bytes"] > 100 * 300

    node.stop()
    tiered.wait_for_release(api, "orders")
    node.start_command = command
    node.start()
    wait_until(lambda: _leads(cluster, node.id), "a leadership of the corrected node")
    assert read(api, "orders") == records


def no_node_deletes_objects_after_one_has_found_its_original(cluster, tier):
    first = cluster.leader(1)
    api, copy = first.api, next(node for node in cluster.nodes.values() if node is not first)
    put_object(api, "orders", count=100)
    objects = tiered.objects(tier)
    [note] = tier.glob(f"*/node-{copy.id}")

    def is_detected():
        note.with_name("next").write_text(OLDER_NOTE)
        note.with_name("next").replace(note)
        return b"a copy of the other's disks" in Commands(api).run("health").stdout

    def wait_for_checks():
        requests = tiered.metric(api, "anabranch_tier_requests_total") + REQUESTS_OF_TWO_ROUNDS
        wait_until(lambda: tiered.metric(api, "anabranch_tier_requests_total") >= requests, "more checks of the tier")

    wait_until(is_detected, "the fault")
    Commands(api).output("stream", "delete", "orders")
    wait_for_checks()
    assert tiered.objects(tier) == objects
    copy.stop()
    wait_for_checks()
    assert tiered.objects(tier) == objects
    copy.start()
    wait_until(lambda: not tiered.objects(tier), "the deletion")
