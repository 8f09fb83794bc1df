"""Nodes that start with a wrong clock, or after a long shutdown."""

import json
import re
import time
from types import SimpleNamespace

import clients
import pytest
import reading
import servers
from clocks import confirm_clock, shifted_clock
from cluster import Member, free_address, page, wait_until
from data_commands import Commands
from node import Node, binary

YEAR = 365 * 24
LOGS_EXPIRY = {"ANABRANCH_LOG_FILTER": "info,openraft=error,anabranch_storage::maintenance=debug"}
KEYS = {"AWS_ACCESS_KEY_ID": clients.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY}


class _Server(Node):
    def command(self) -> list[str]:
        config = self.data_dir.with_suffix(".toml")
        config.write_text(f"""
data_dir = "{self.data_dir}"
listen = "127.0.0.1:0"
limits = "off"
credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]
""")
        return [binary(), "server", "--config", str(config), "--bootstrap"]


def _add_server(cluster, environment):
    data = cluster.directory / f"node-{len(cluster.nodes) + 1}"
    peer = free_address()
    origin = f'join = ["{cluster.nodes[1].peer}"]' if cluster.nodes else "bootstrap = true"
    config = data.with_suffix(".toml")
    config.write_text(f"""
data_dir = "{data}"
listen = "{free_address()}"
limits = "off"
credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]
cluster = {{ peer_listen = "{peer}", secret_file = "{servers.secret_file(cluster)}", {origin} }}
telemetry = {{ log_filter = "{LOGS_EXPIRY["ANABRANCH_LOG_FILTER"]}" }}
""")
    place = SimpleNamespace(environment=environment)
    member = Member([binary(), "server", "--config", str(config)], data, cluster.log, peer, place).start()
    cluster.nodes[member.id] = member
    return member


def _put(api, data, stream="orders"):
    Commands(api).output("put", stream, "--key=k", stdin=data)


def _tail(api):
    return Commands(api).output("tail", "orders", "--from=start", "--exit-at-end").split()


def _hours_ahead(api, stream="orders"):
    """The arrival time of each record, counted from now."""
    shards = reading.stream_to_tip(clients.kinesis(api), stream).values()
    arrivals = [record["ApproximateArrivalTimestamp"] for records in shards for record in records]
    return [round((arrival.timestamp() - time.time()) / 3600) for arrival in arrivals]


def _wait_for_delay(api, hours):
    def has_delay():
        found = re.search(r"\nanabranch_clock_deletion_delay_seconds (.*)", page(api, "/metrics") or "")
        return found and round(float(found[1]) / 3600) == hours

    wait_until(has_delay, f"a delay of {hours} hours")


def _wait_for_skew(api):
    def sees_skew():
        found = re.search(r"\nanabranch_metadata_clock_difference_seconds (.*)", page(api, "/metrics") or "")
        return found and float(found[1]) > 3600

    wait_until(sees_skew, "a reading of the other clocks")


def _wait_for_expiry(api, read_log):
    """Waits for two passes of expiry on the leader of each shard, because the first may run during the start.

    The nodes need `LOGS_EXPIRY`. `read_log` returns their new lines.
    """
    shards = wait_until(lambda: json.loads(page(api, "/status") or "{}").get("shards"), "the shards")
    log = []

    def has_run():
        log.append(read_log())
        unpaused = "".join(log).rpartition("retention is paused")[2]
        return all(unpaused.count(f"retention checked group={shard['group']} leads=true") >= 2 for shard in shards)

    wait_until(has_run, lambda: f"two passes of expiry in: {''.join(log)}")


def _restart(node, environment):
    node.stop()
    node.environment = environment
    return node.restart().api


@pytest.mark.parametrize("clock_file", ["intact", "corrupt"])
def a_start_with_a_clock_a_year_ahead_deletes_nothing(start_node, tmp_path, capfd, clock_file):
    node = start_node("--stream=orders:1")
    _put(node.api, b"old")
    node.kill()
    if clock_file == "corrupt":
        (node.data_dir / "groups/clock").write_bytes(b"\1" * 512)
    node.environment = shifted_clock(tmp_path, YEAR)
    assert "correct the wrong clock" in Commands(node.restart().api).error("node", "confirm-clock")
    api = _restart(node, node.environment | LOGS_EXPIRY)
    _wait_for_expiry(api, lambda: capfd.readouterr().err)
    api = _restart(node, {})
    _put(api, b"new")
    assert _hours_ahead(api) == [0, 0]


def a_put_under_a_future_clock_misdates_its_shard_until_a_split(start_node, tmp_path):
    node = start_node("--groups=1", "--stream=orders:1", "--stream=other:1")
    corrected = tmp_path / "corrected"
    api = _restart(node, shifted_clock(tmp_path, YEAR) | {"CLOCK_CORRECTED_FILE": str(corrected)})
    _put(api, b"future")
    corrected.touch()
    _put(api, b"right", "other")
    Commands(api).output("stream", "split", "orders", "shardId-000000000000")
    _put(api, b"right")
    assert (_hours_ahead(api), _hours_ahead(api, "other")) == ([YEAR, 0], [0])


@pytest.mark.parametrize("is_new", [False, True])
def a_clock_that_is_corrected_after_the_start_costs_no_record(tmp_path, request, capfd, is_new):
    corrected = tmp_path / "corrected"
    behind = shifted_clock(tmp_path, -72) | {"CLOCK_CORRECTED_FILE": str(corrected)}
    node = _Server(tmp_path / "data", environment=behind if is_new else {}).start()
    request.addfinalizer(node.end)
    Commands(node.api, **KEYS, **node.environment).output("stream", "create", "orders")
    run = Commands(_restart(node, behind), **KEYS, **behind).output
    run("put", "orders", stdin=b"before")
    run("stream", "split", "orders", "shardId-000000000000")
    corrected.touch()
    run("put", "orders", stdin=b"after")
    run("node", "confirm-clock")
    api = _restart(node, {"ANABRANCH_SERVER_TELEMETRY_LOG_FILTER": LOGS_EXPIRY["ANABRANCH_LOG_FILTER"]})
    _wait_for_expiry(api, lambda: capfd.readouterr().err)
    assert _hours_ahead(api) == ([-72, -72] if is_new else [0, 0])


@pytest.mark.parametrize("confirmed_on", ["founder", "newcomer"])
def nodes_that_join_after_a_clock_step_spare_the_misdated_records(make_cluster, tmp_path, monkeypatch, confirmed_on):
    for name, value in KEYS.items():
        monkeypatch.setenv(name, value)
    corrected = tmp_path / "corrected"
    behind = shifted_clock(tmp_path, -64) | {"CLOCK_CORRECTED_FILE": str(corrected)}
    cluster = make_cluster()
    api = _add_server(cluster, behind).api
    run = Commands(api, **KEYS, **behind).output
    run("stream", "create", "orders")
    run("put", "orders", stdin=b"before")
    corrected.touch()
    run("put", "orders", stdin=b"after")

    if confirmed_on == "founder":
        run("node", "confirm-clock")
    newcomers = [_add_server(cluster, {}) for _ in range(2)]
    cluster.wait_settled()
    if confirmed_on == "newcomer":
        Commands(newcomers[0].api, **KEYS).output("node", "confirm-clock")
    _wait_for_delay(api, 64)

    with (cluster.directory / "stderr.log").open() as log:
        log.read()
        _wait_for_expiry(api, log.read)
    for member in cluster.running():
        assert _hours_ahead(member.api) == [-64, -64]
        _wait_for_delay(member.api, 64)


def a_confirmation_spares_the_records_from_before_a_correction_in_a_rolling_restart(make_cluster, tmp_path):
    behind = shifted_clock(tmp_path, -240)
    cluster = make_cluster()
    members = [_add_server(cluster, behind) for _ in range(3)]
    run = Commands(members[0].api, **KEYS, **behind).output
    run("health", "--wait")
    run("stream", "create", "orders")
    run("put", "orders", stdin=b"before")

    for member in reversed(members):
        member.stop()
        member.place.environment = {}
        member.start()
        if member is not members[0]:
            _wait_for_skew(member.api)
    run = Commands(members[0].api, **KEYS).output
    run("health", "--wait")
    assert b"deleted no records" in run("node", "confirm-clock")
    assert run("tail", "orders", "--from=start", "--exit-at-end").split() == [b"before"]


def dev_dates_records_by_the_clock_after_a_sleep_and_delays_deletion(start_node, tmp_path):
    awake = tmp_path / "awake"
    friday = shifted_clock(tmp_path, -62) | {"CLOCK_CORRECTED_FILE": str(awake)}
    api = start_node("--stream=orders:1", environment=friday).api
    _put(api, b"friday")
    awake.touch()
    _put(api, b"monday")
    assert _hours_ahead(api)[-1] == 0
    _wait_for_delay(api, 62)
    Commands(api).output("node", "confirm-clock")
    wait_until(lambda: _tail(api) == [b"monday"], "the deletion")


def a_week_of_downtime_hides_expired_records_from_new_readers_only(start_node, tmp_path, capfd):
    node = start_node("--stream=orders:1")
    _put(node.api, b"read\nunread")
    Commands(node.api).output("consume", "orders", "--group=app", "--count=1")
    api = _restart(node, shifted_clock(tmp_path, 7 * 24))
    _wait_for_delay(api, 7 * 24)
    _put(api, b"new")
    assert _tail(api) == [b"new"]
    assert Commands(api).output("consume", "orders", "--group=app", "--count=1") == b"unread\n"
    Commands(api).output("health")
    assert not re.search("WARN|ERROR", capfd.readouterr().err)
    assert _hours_ahead(_restart(node, {})) == [0, 0, 7 * 24]


def three_nodes_that_share_a_wrong_clock_delete_nothing_until_it_is_confirmed(make_cluster, tmp_path):
    place = SimpleNamespace(environment={}, data=None, proxy=None)
    cluster = make_cluster().start_at([place] * 3, "orders:1")
    api = cluster.running()[0].api
    _put(api, b"old")

    def restart(hours):
        cluster.kill_all()
        place.environment = shifted_clock(tmp_path, hours) | LOGS_EXPIRY
        cluster.start_all()
        cluster.wait_settled()

    restart(YEAR)
    with (cluster.directory / "stderr.log").open() as log:
        _wait_for_expiry(api, log.read)
    restart(0)
    _put(api, b"new")
    assert _hours_ahead(api) == [0, 0]

    # A return to the first date would be a correction, whose records a confirmation spares.
    restart(YEAR // 2)
    newcomer = cluster.add("--key-file", str(cluster.key_file), place=place)
    _wait_for_delay(newcomer.api, YEAR // 2)
    confirm_clock(api, place.environment)
    for member in cluster.running():
        _wait_for_delay(member.api, 0)
    wait_until(lambda: not _tail(api), "the deletion")
