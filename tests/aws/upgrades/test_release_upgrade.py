"""A cluster of the last release upgrades and rolls back, as docs/operations/upgrades.md describes.

The levels come from the two binaries. When a release adds a stored format, use it in `_write` and `_check`.
"""

import contextlib
import re
from pathlib import Path
from types import SimpleNamespace

import boto3
import clients
import node as nodes
import programs
import pytest
import servers
import tiered
import traffic
from authorities import Authority
from balancer import Balancer
from cluster import free_address, wait_until
from peer_relays import PeerRelay, advertise
from upgrading import cluster_level, configure, level_of, operator, wait_for_upgrade

KEYS = (clients.ACCESS_KEY, clients.SECRET_KEY)
STREAM = "orders"
COMPRESSIBLE = b"text " * 2_000
DAY = 86_400
# A put of these to many shards is compressed as a whole.
SMALL = [f"small record {number} ".encode() * 8 for number in range(64)]


@pytest.fixture
def release():
    return programs.last_release()


def _has_new_level(release):
    """Without a new feature level an upgrade has no wait, and a rollback is possible at any time."""
    return level_of(release) < level_of(nodes.binary())


def _start(cluster, release, count, prepare=lambda members: None):
    programs.run(release, "key", "new", "--file", cluster.key_file)
    tier = Path(cluster.key_file).with_name("tier")
    tier.mkdir()
    settings = f'[encryption]\nkey_file = "{cluster.key_file}"\n[tier]\nlocation = "{tier}"\ngrace_seconds = {DAY}\n'
    members = configure(cluster, count, settings + f"[quotas]\nstream_stored_bytes = {2**40}\n")
    for member in members:
        member.start_command[0] = release
    prepare(members)
    servers.start(cluster, members)
    cluster.wait_settled()
    return members


@pytest.fixture(params=["secret", "certificates", "proxy"])
def peers(request, tmp_path):
    """How the nodes reach each other. The proxy cannot pass TLS."""

    def prepare(members):
        if request.param == "proxy":
            advertise(members, [stack.enter_context(PeerRelay(member.peer, passes_tls=False)) for member in members])
        if request.param == "certificates":
            authority = Authority(tmp_path, "ca")
            certificate, key = authority.issue(tmp_path / "peer")
            table = f'[cluster.tls]\ncertificate = "{certificate}"\nkey = "{key}"\nauthority = "{authority.certificate}"\n'
            for file in (Path(member.start_command[-1]) for member in members):
                file.write_text(file.read_text() + table)

    with contextlib.ExitStack() as stack:
        yield SimpleNamespace(prepare=prepare, pass_tls=request.param != "proxy")


def _restart(cluster, member, binary):
    member.stop()
    member.start_command[0] = binary
    member.start()
    cluster.wait_settled()


def _tables(member):
    return boto3.Session(*KEYS, region_name=clients.REGION).client("dynamodb", endpoint_url=member.api)


def _write_tiered(member, stream):
    """A capped and protected stream. Its first record is trimmed, and only the tier has its second."""
    anabranch = operator(member)
    client = traffic.default_client(member.api, KEYS)
    anabranch.output("stream", "create", stream, "--shards", 1)
    for data in ("trimmed", "kept"):
        last = client.put_record(StreamName=stream, PartitionKey="k", Data=data)["SequenceNumber"]
    anabranch.output("stream", "trim", stream, "--before-sequence-number", last, "--yes")
    anabranch.output("stream", "limits", stream, "--stored-bytes", "1GiB")
    anabranch.output("stream", "retention", stream, "--local", "1s")
    anabranch.output("stream", "protect", stream)
    tiered.wait_for_release(member.api, stream)


def _write(member, name):
    """Stores each kind of released state under `name`. Returns a shard iterator and a page token."""
    anabranch = operator(member)
    client = traffic.default_client(member.api, KEYS)

    def wait_until_active():
        client.get_waiter("stream_exists").wait(StreamName=name, WaiterConfig={"Delay": 0.2, "MaxAttempts": 600})

    client.create_stream(StreamName=name, ShardCount=1, Tags={"team": name})
    client.start_stream_encryption(StreamName=name, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    wait_until_active()
    anabranch.output("stream", "create", f"{name}-jobs", "--on-demand")
    anabranch.output("queue", "create", name, "--stream", f"{name}-jobs", "--from", "start")
    anabranch.output("put", f"{name}-jobs", stdin=b"a\n" + COMPRESSIBLE)
    for data in ("first", "second"):
        shard = client.put_record(StreamName=name, PartitionKey="k", Data=data)["ShardId"]
    anabranch.output("consume", name, "--group", "billing", "--count", 1)
    client.split_shard(StreamName=name, ShardToSplit=shard, NewStartingHashKey=str(2**127))
    wait_until_active()
    _write_tiered(member, f"{name}-tiered")
    anabranch.output("stream", "create", f"{name}-wide", "--shards", 32)
    small = [{"PartitionKey": str(number), "Data": data} for number, data in enumerate(SMALL)]
    assert client.put_records(StreamName=f"{name}-wide", Records=small)["FailedRecordCount"] == 0
    # A confirmation is stored with each group's running time.
    anabranch.output("node", "confirm-clock")
    tables = _tables(member)
    tables.create_table(
        TableName=name,
        KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    tables.put_item(TableName=name, Item={"k": {"S": name}})
    iterator = client.get_shard_iterator(StreamName=name, ShardId=shard, ShardIteratorType="TRIM_HORIZON")
    return iterator["ShardIterator"], client.list_shards(StreamName=name, MaxResults=1)["NextToken"]


def _check(member, name, tokens):
    anabranch = operator(member)
    client = traffic.default_client(member.api, KEYS)
    iterator, page = tokens
    records = client.get_records(ShardIterator=iterator)["Records"]
    assert [(record["Data"], record["EncryptionType"]) for record in records] == [(b"first", "KMS"), (b"second", "KMS")]
    assert len(client.list_shards(NextToken=page)["Shards"]) == 2
    assert client.list_tags_for_stream(StreamName=name)["Tags"] == [{"Key": "team", "Value": name}]
    assert anabranch.json("queue", "describe", name)["counts"]["visible"] == 2
    assert COMPRESSIBLE in anabranch.output("tail", f"{name}-jobs", "--exit-at-end")
    assert sorted(anabranch.output("tail", f"{name}-wide", "--exit-at-end").splitlines()) == sorted(SMALL)
    assert b"second" in anabranch.output("consume", name, "--group", "billing", "--count", 1)
    assert _tables(member).scan(TableName=name)["Items"] == [{"k": {"S": name}}]
    assert list(tiered.read(member.api, f"{name}-tiered")) == [b"kept"]
    assert not anabranch.json("node", "confirm-clock", "--dry-run")["deleted"]
    storage = tiered.storage(member.api, f"{name}-tiered")
    assert (storage["cap_bytes"], storage["protected"]) == (2**30, True)


def _assert_no_rollback(cluster, member, release):
    member.stop()
    rollback = programs.run(release, *member.start_command[1:], check=False, env=nodes.clean_environment())
    member.start()
    assert rollback.returncode == 1, rollback
    assert "upgrade Anabranch" in rollback.stderr.splitlines()[-1], rollback.stderr
    cluster.wait_settled()


def a_release_is_upgraded_under_load_rolled_back_upgraded_again_and_finished(peers, make_cluster, release, tmp_path):
    cluster = make_cluster()
    first, second, last = members = _start(cluster, release, 3, peers.prepare)
    new = nodes.binary()
    waits = _has_new_level(release)
    client = traffic.default_client(first.api, KEYS)
    client.create_stream(StreamName=STREAM, ShardCount=6)

    with Balancer(cluster.apis()) as balancer, traffic.Writers(balancer.endpoint, KEYS, STREAM) as writers:

        def roll(binary, *order):
            for member in order:
                _restart(cluster, member, binary)
                assert not writers.take_errors(), f"after node {member.id} started {binary}"
                assert cluster_level(member) == level_of(release)

        def expect_wait(member, **fields):
            if waits:
                wait_for_upgrade(member, **fields)
            else:
                assert not member.status().get("upgrade")

        roll(new, first, second)
        expect_wait(first, older_nodes=[last.id], remaining_seconds=DAY)
        if waits:
            for member in (first, last):
                assert f"node {last.id} runs an older build" in operator(member).error("upgrade", "finish")
        roll(new, last)
        expect_wait(first, feature_level=level_of(new), older_nodes=[], down_nodes=[], warnings=[])
        tokens = _write(first, "waiting")
        operator(first).output("backup", "create", tmp_path / "backups")
        if waits:
            wait_until(lambda: wait_for_upgrade(first)["remaining_seconds"] < DAY, "the count")

        roll(release, last)
        expect_wait(first, older_nodes=[last.id], remaining_seconds=DAY)
        roll(release, second, first)
        _check(first, "waiting", tokens)
        programs.run(release, "backup", "verify", tmp_path / "backups")
        writers.assert_stored(client)
        tokens = _write(first, "returned")

        roll(new, *members)
        expect_wait(second, older_nodes=[], down_nodes=[])
        if not peers.pass_tls:
            link = f"node {first.id} reaches node {last.id} only without TLS"
            wait_until(lambda: link in str(wait_for_upgrade(second)["obstacles"]), "the report of the link")
            assert link in operator(second).error("upgrade", "finish")
            assert link.encode() in operator(second).output("health", "--wait")
            for member in members:
                member.place = SimpleNamespace(environment={"ANABRANCH_SERVER_CLUSTER_ENCRYPT": "false"})
            roll(new, *members)
        expect_wait(second, older_nodes=[], down_nodes=[], obstacles=[])
        assert operator(second).json("upgrade", "finish") == {"cluster_feature_level": level_of(new)}
        assert {cluster_level(member) for member in members} == {level_of(new)}
        _check(last, "returned", tokens)
        operator(first).output("put", "returned-jobs", stdin=COMPRESSIBLE)
        operator(first).output("backup", "create", tmp_path / "backups")
        operator(first).output("backup", "verify", tmp_path / "backups")
        rejected = programs.run(release, "backup", "verify", tmp_path / "backups", check=False)
        assert "too new: it has format version 4" in rejected.stdout + rejected.stderr

        if waits:
            _assert_no_rollback(cluster, first, release)
        else:
            roll(release, first)
        assert not writers.take_errors()
    writers.assert_stored(client)


def a_finish_right_after_the_last_start_is_rejected_only_for_a_link_that_cannot_pass_tls(peers, make_cluster, release):
    cluster = make_cluster(groups=1)
    members = _start(cluster, release, 3, peers.prepare)
    # Without a wait, a restart can fit between two of a peer's checks of its links.
    for member in members:
        member.stop()
        member.start_command[0] = nodes.binary()
        member.start()

    def finish():
        result = operator(members[0]).run("upgrade", "finish")
        return b"does not respond" not in result.stderr and result

    result = wait_until(finish, "the response of the last node")
    if peers.pass_tls:
        assert result.returncode == 0, result.stderr
    else:
        assert b"only without TLS" in result.stderr


def a_cluster_of_the_release_without_a_secret_keeps_its_members(make_cluster, release):
    def remove_secret(members):
        for file in (Path(member.start_command[-1]) for member in members):
            file.write_text(re.sub(r"(?m)^secret_file = .*", "", file.read_text()))

    cluster = make_cluster(groups=1)
    first, _, last = members = _start(cluster, release, 3, remove_secret)
    tokens = _write(first, "before")
    for member in members:
        _restart(cluster, member, nodes.binary())
    wait_for_upgrade(first, older_nodes=[], down_nodes=[])
    operator(first).output("upgrade", "finish")
    _restart(cluster, last, nodes.binary())
    _check(last, "before", tokens)


def _subscribe(member, arn, name):
    client = clients.kinesis(member.api, attempts=5)
    consumer = client.register_stream_consumer(StreamARN=arn, ConsumerName=name)["Consumer"]["ConsumerARN"]
    start = {"Type": "LATEST"}
    events = client.subscribe_to_shard(ConsumerARN=consumer, ShardId="shardId-000000000000", StartingPosition=start)
    return contextlib.closing(events["EventStream"])


def _data(events):
    return (record["Data"] for event in events for record in event["SubscribeToShardEvent"]["Records"])


def subscribers_on_both_versions_get_each_record_whichever_version_leads(make_cluster, release):
    cluster = make_cluster()
    old, *new = members = _start(cluster, release, 3)
    for member in new:
        _restart(cluster, member, nodes.binary())
    client = traffic.default_client(old.api, KEYS)
    client.create_stream(StreamName=STREAM, ShardCount=1)
    arn = client.describe_stream_summary(StreamName=STREAM)["StreamDescriptionSummary"]["StreamARN"]

    with contextlib.ExitStack() as stack:
        subscriptions = (_subscribe(member, arn, f"reader-{n}") for n, member in enumerate(members * 2))
        readers = [_data(stack.enter_context(events)) for events in subscriptions]
        for turn, drained in enumerate([[old], new, [old]]):
            for member in drained:
                operator(member).output("node", "drain", member.id, "--wait")
            for number in range(10):
                data = f"{turn}.{number}".encode()
                client.put_record(StreamName=STREAM, PartitionKey="k", Data=data)
                assert [next(reader) for reader in readers] == [data] * len(readers)
            for member in drained:
                operator(member).output("node", "undrain", member.id)


def a_single_node_returns_to_the_release_after_a_crash_and_then_waits_again(make_cluster, release):
    cluster = make_cluster()
    [member] = _start(cluster, release, 1)
    _restart(cluster, member, nodes.binary())
    if _has_new_level(release):
        wait_until(lambda: wait_for_upgrade(member)["remaining_seconds"] <= DAY - 10, "ten seconds of uptime")
    _restart(cluster, member, nodes.binary())
    tokens = _write(member, "waiting")
    member.kill()
    member.start_command[0] = release
    member.start()
    _check(member, "waiting", tokens)
    _restart(cluster, member, nodes.binary())
    status = cluster.status(member.id)
    if _has_new_level(release):
        assert DAY - status["upgrade"]["remaining_seconds"] <= status["uptime_seconds"] + 1
    else:
        assert not status.get("upgrade")


# On a busy machine, four unoptimised nodes keep losing their leaders.
@pytest.mark.alone
def changes_of_membership_do_not_end_the_wait_but_uptime_does(make_cluster, release):
    if not _has_new_level(release):
        pytest.skip("this version has the feature level of the last release")
    cluster = make_cluster()
    first, second, third, old = _start(cluster, release, 4)
    for member in (first, second, third):
        _restart(cluster, member, nodes.binary())
    operator(first).output("node", "decommission", old.id, "--wait")
    cluster.nodes.pop(old.id).kill()
    wait_for_upgrade(first, older_nodes=[], down_nodes=[])

    third.kill()
    wait_for_upgrade(first, down_nodes=[third.id])
    assert f"node {third.id} does not respond" in operator(first).error("upgrade", "finish")
    remaining = wait_for_upgrade(first)["remaining_seconds"]
    cluster.replace(third.id)
    cluster.wait_settled()
    assert wait_for_upgrade(third, down_nodes=[])["remaining_seconds"] <= remaining

    def restart_all(edit):
        cluster.kill_all()
        for member in cluster.nodes.values():
            file = Path(member.start_command[-1])
            file.write_text(edit(file.read_text()))
        cluster.start_all()
        cluster.wait_settled()

    restart_all(lambda text: re.sub(r"(?m)^listen = .*", f'listen = "{free_address()}"', text))
    assert cluster_level(first) == level_of(release)
    restart_all(lambda text: text.replace("[cluster]", "[cluster]\nupgrade_wait_seconds = 3"))
    newest = level_of(nodes.binary())
    wait_until(lambda: cluster.status(first.id)["cluster_feature_level"] == newest, "the end of the wait")
