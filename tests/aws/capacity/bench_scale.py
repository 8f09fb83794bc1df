"""`cargo xtask bench scale`: the rate that an existing stream accepts while its cluster grows from 3 to 12 nodes.

docs/benchmarks/README.md#scale-out describes the method.
"""

import os
import shutil
import time
from pathlib import Path

import clients
import limited_links
import node
import pytest
import scale_report
from cluster import REPLICAS, Cluster, Member
from limited_links import Host
from scale_load import SHARDS, STREAM, Load
from scale_report import Result

MEGABITS = int(os.environ.get("BENCH_MEGABITS", "40"))
# Longer than any wait of the planner between two steps.
QUIET_SECONDS = int(os.environ.get("BENCH_QUIET_SECONDS", "75"))
# The least ratio to three nodes, allowing for forwarded puts.
TARGETS = {3: 1.0, 6: 1.7, 12: 3.0}
# The manual advises leaving half of the bandwidth free.
SHARE_WHILE_GROWING = 0.5
SETTLE_SECONDS_MAX = 900
POLL_SECONDS = 2
WARM_UP_SECONDS = 4
WINDOWS = 3
WINDOW_SECONDS = 6
CPU_USE_MAX = 0.9


@pytest.fixture
def hosts():
    with limited_links.hosts(max(TARGETS), MEGABITS) as created:
        yield created


@pytest.fixture
def growing(hosts, tmp_path):
    cluster = Cluster(tmp_path)
    secret = tmp_path / "secret"
    secret.touch(0o600)
    secret.write_text(os.urandom(16).hex())
    yield cluster
    cluster.kill_all()
    for member in cluster.nodes.values():
        shutil.rmtree(member.data)
    cluster.end()


def _start(cluster: Cluster, host: Host) -> None:
    data = cluster.directory / f"node-{host.number}"
    peer = f"{host.address('peers')}:4569"
    command = [
        *host.enter.split(), node.binary(), "dev", "--no-limits", "--data-dir", str(data),
        "--listen", f"{host.address('clients')}:4567", "--peer-listen", peer,
        "--secret-file", str(cluster.directory / "secret"), "--key-file", str(cluster.key_file),
    ]  # fmt: skip
    if cluster.nodes:
        command += ["--join", cluster.nodes[1].peer]
    member = Member(command, data, cluster.open_log(f"node-{host.number}.log"), peer).start()
    cluster.nodes[member.id] = member


def _settle(cluster: Cluster) -> float:
    """Waits until no shard, replica or leader has moved for a while. Returns the seconds until the last move."""
    started = changed = time.monotonic()
    last = None
    while time.monotonic() - changed < QUIET_SECONDS:
        assert changed - started < SETTLE_SECONDS_MAX, f"the cluster still moves: {last}"
        time.sleep(POLL_SECONDS)
        claims = cluster.claims()
        groups = {
            group: (claim["leader"], {replica["node"]: replica["state"] for replica in claim["replicas"]})
            for group, claim in claims.items()
            if group != 0
        }
        is_copying = any(list(replicas.values()) != ["voter"] * REPLICAS for _, replicas in groups.values())
        if groups != last or is_copying:
            last = groups
            changed = time.monotonic()
    return changed - started


def _idle_cpu_seconds() -> float:
    """Per core, including waits for the disk. Source: proc_stat(5)."""
    idle, waiting = Path("/proc/stat").read_text().split()[4:6]
    return (int(idle) + int(waiting)) / os.sysconf("SC_CLK_TCK") / os.sysconf("SC_NPROCESSORS_ONLN")


def _link_bytes(hosts: list[Host]) -> list[int]:
    return [count for host in hosts for count in host.link_bytes()]


def _window(load: Load) -> float:
    started = time.monotonic()
    before = load.accepted_bytes
    time.sleep(WINDOW_SECONDS)
    return (load.accepted_bytes - before) / (time.monotonic() - started)


def _measure(cluster: Cluster, hosts: list[Host], settle_seconds: float, rejected: int) -> Result:
    with Load(cluster.apis()) as load:
        time.sleep(WARM_UP_SECONDS)
        started = time.monotonic()
        idle = _idle_cpu_seconds()
        before = _link_bytes(hosts)
        rates = [_window(load) for _ in range(WINDOWS)]
        seconds = time.monotonic() - started
        capacity = seconds * MEGABITS * 1_000_000 / 8
        links = [(end - start) / capacity for start, end in zip(before, _link_bytes(hosts), strict=True)]
        cpu = 1 - (_idle_cpu_seconds() - idle) / seconds
    groups = list(cluster.shard_groups(STREAM).values())
    leaders = list(map(cluster.leaders().get, groups))
    print(f"\nshards led by each node: {[leaders.count(identity) for identity in cluster.nodes]}")
    print(f"use of each link, out and in: {' '.join(f'{use:.2f}' for use in links)}; rejected: {dict(load.rejected)}")
    return Result(len(hosts), len(set(groups)), rates, links, cpu, settle_seconds, rejected, load.rejected.total())


def an_existing_stream_accepts_more_on_more_nodes(hosts, growing):
    first, *larger = TARGETS
    for host in hosts[:first]:
        _start(growing, host)
    growing.wait_settled()
    client = clients.kinesis(growing.apis()[0])
    client.create_stream(StreamName=STREAM, ShardCount=SHARDS)
    client.get_waiter("stream_exists").wait(StreamName=STREAM, WaiterConfig={"Delay": 1})
    shards = client.list_shards(StreamName=STREAM)["Shards"]
    results = [_measure(growing, hosts[:first], _settle(growing), 0)]
    for size in larger:
        print(f"\n{scale_report.table(results)}\ngrowing to {size} nodes", flush=True)
        with Load(growing.apis(), results[-1].rate * SHARE_WHILE_GROWING) as load:
            for host in hosts[len(growing.nodes) : size]:
                _start(growing, host)
            seconds = _settle(growing)
        print(f"rejected while growing: {dict(load.rejected)}")
        results.append(_measure(growing, hosts[:size], seconds, load.rejected.total()))

    folder = Path(os.environ["BENCH_RESULTS"])
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "scale.md").write_text(scale_report.table(results))
    (folder / "scale.svg").write_text(scale_report.chart(results, MEGABITS))
    print(f"\n{scale_report.table(results)}\nsaved as scale.md and scale.svg in {folder}")
    assert client.list_shards(StreamName=STREAM)["Shards"] == shards
    for result in results:
        assert result.cpu <= CPU_USE_MAX, "the CPU limited the rate: use an idle machine, or lower --megabits"
        assert result.adjusted(results[0]) >= TARGETS[result.nodes], f"{result.nodes} nodes missed their target"
