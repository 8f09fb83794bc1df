"""`cargo xtask bench isolation`: what a quiet team gets while another team makes seven mistakes at once."""

import contextlib
import os
import resource
import statistics
import subprocess
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import clients
import footprint
import iam_roles
import node
import noisy_team
import policy_users
import quiet_team
import reading
import servers
from cluster import Cluster, Member, free_address, wait_until
from data_commands import Commands
from noisy_team import Link
from quiet_team import Outcome

SECONDS = int(os.environ.get("BENCH_SECONDS", "60"))
P99_RATIO_MAX = 3
CPU_SHARE_MAX = 0.9
# The chart's default pod, and the budget that a node chooses in it.
MEMORY_LIMIT_BYTES, BUDGET_BYTES = 1 << 30, 384 << 20

FROZEN, REPLAYED, TAILED, LEAKED = "noisy.frozen", "noisy.replayed", "noisy.tailed", "noisy.leaked"
# The tails want just more calls than a user gets. They poll the other shards, and 900 such polls would saturate two cores.
SHARDS = {FROZEN: 64, REPLAYED: 200, TAILED: 825, LEAKED: 1, quiet_team.STREAM: 1, quiet_team.GRPC_STREAM: 1}
BACKLOG_BYTES_PER_SHARD, BACKLOG_RECORD_BYTES = 2 << 20, 16 << 10
LINK_BYTES_PER_SECOND = 5e6
TAILS, PRODUCERS, DASHBOARDS = 5, 300, 40
# Just above a node's limit of connections.
LEAKED_AT_FIRST, LEAKED_PER_SECOND = 10_200, 20
OPEN_FILES = 16_384


def _start(cluster: Cluster) -> None:
    users, secret = cluster.directory / "users.toml", cluster.directory / "secret"
    rights = [iam_roles.allow("kinesis:*", Resource="*")]
    users.write_text(iam_roles.toml(policy_users.users_with(quiet=rights, noisy=rights)))
    secret.write_text(servers.SECRET)
    peers = [{"id": number, "peer": free_address()} for number in (1, 2, 3)]
    members = []
    for own in peers:
        data = cluster.directory / f"server-{own['id']}"
        settings = {
            "data_dir": str(data),
            "listen": free_address(),
            "users_file": str(users),
            "credentials": [{"access_key": clients.ACCESS_KEY, "secret_key": clients.SECRET_KEY}],
            "memory": {"budget_bytes": BUDGET_BYTES},
            "cluster": {"peer_listen": own["peer"], "secret_file": str(secret), "node_id": own["id"], "nodes": peers},
        }
        data.with_suffix(".toml").write_text(iam_roles.toml(settings))
        command = [node.binary(), "server", "--config", str(data.with_suffix(".toml"))]
        members.append(Member(command, data, cluster.open_log(f"{data.name}.log"), own["peer"]))
    cluster.splits_groups = True
    servers.start(cluster, members)
    cluster.wait_settled()


def _create_streams(commands: Commands) -> None:
    for stream, shards in SHARDS.items():
        commands.output("stream", "create", stream, "--shards", shards)
    for stream in FROZEN, REPLAYED:
        records = SHARDS[stream] * BACKLOG_BYTES_PER_SHARD // BACKLOG_RECORD_BYTES
        commands.output("put", stream, stdin=(b"x" * BACKLOG_RECORD_BYTES + b"\n") * records)


def _register(admin: Any, name: str) -> str:
    stream = admin.describe_stream_summary(StreamName=quiet_team.STREAM)["StreamDescriptionSummary"]["StreamARN"]
    return admin.register_stream_consumer(StreamARN=stream, ConsumerName=name)["Consumer"]["ConsumerARN"]


@contextlib.contextmanager
def _noise(cluster: Cluster, target: Member, counts: dict[str, Counter[str]]) -> Iterator[None]:
    api, user = target.api, noisy_team.USER
    client = clients.kinesis(api, 10, (user, user))

    def iterators(stream: str) -> list[str]:
        return [reading.iterator(client, stream, shard) for shard in reading.shard_ids(client, stream)]

    mistakes = {
        "leaked connections": noisy_team.leaked_connections(api, LEAKED, LEAKED_AT_FIRST, LEAKED_PER_SECOND),
        "frozen consumer": noisy_team.frozen_consumer(api, iterators(FROZEN)),
        "replay": noisy_team.replay(api, iterators(REPLAYED), Link(LINK_BYTES_PER_SECOND)),
        "outdated secret": noisy_team.outdated_secret(cluster.apis(), LEAKED, PRODUCERS, Link(LINK_BYTES_PER_SECOND)),
        "describe loop": noisy_team.describe_loop(api, LEAKED, 0.01),
        "frozen dashboards": noisy_team.frozen_dashboards(api, DASHBOARDS),
    }
    with contextlib.ExitStack() as running:
        commands = running.enter_context(Commands(api, AWS_ACCESS_KEY_ID=user, AWS_SECRET_ACCESS_KEY=user))
        tails = [commands.start("tail", TAILED, stdout=subprocess.DEVNULL) for _ in range(TAILS)]
        for tail in tails:
            os.setpriority(os.PRIO_PROCESS, tail.pid, 19)
        wait_until(lambda: target.metric("anabranch_grpc_calls_open") >= 4096, "the calls of the tails")
        for name, mistake in mistakes.items():
            print(f"starting: {name}")
            running.enter_context(noisy_team.making(mistake, counts.setdefault(name, Counter())))
        yield
        counts["tails"] = Counter(running=sum(tail.poll() is None for tail in tails))


def _cpu_ticks() -> tuple[int, int]:
    """The machine's ticks in all, and the idle ones."""
    ticks = list(map(int, Path("/proc/stat").read_text().split()[1:9]))
    return sum(ticks), ticks[3] + ticks[4]


def _measure(title: str, api: str, consumer: str) -> tuple[Outcome, float]:
    """Also returns the share of the machine's CPU time that was in use."""
    print(f"measuring for {SECONDS} s: {title}")
    team, before = quiet_team.Team(api, consumer), _cpu_ticks()
    outcome = team.work(SECONDS)
    ticks, idle = (now - then for now, then in zip(_cpu_ticks(), before, strict=True))
    return outcome, 1 - idle / ticks


def _p99_ms(seconds: list[float]) -> float:
    return statistics.quantiles(seconds, n=100, method="inclusive")[-1] * 1000


def _row(name: str, *cells: object) -> None:
    print("| " + " | ".join(map(str, (name, *cells))) + " |")


def a_quiet_team_keeps_its_throughput_beside_every_mistake_at_once(make_cluster):
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    assert files_max >= OPEN_FILES, f"raise the hard limit of open files to {OPEN_FILES}"
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    cluster = make_cluster()
    _start(cluster)
    admin = clients.kinesis(cluster.apis()[0], attempts=10)
    keys = {"AWS_ACCESS_KEY_ID": clients.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY}
    _create_streams(Commands(cluster.apis()[0], **keys))
    cluster.wait_settled()
    # Both teams use a node that must forward the quiet team's calls, so that these pass every shared pool.
    (group,) = wait_until(lambda: cluster.shard_groups(quiet_team.STREAM), "the quiet team's shard").values()
    target = next(member for member in cluster.running() if member is not cluster.leader(group))
    consumers = [_register(admin, name) for name in ("alone", "beside")]

    alone, cpu_alone = _measure("the quiet team alone", target.api, consumers[0])
    counts: dict[str, Counter[str]] = {}
    with _noise(cluster, target, counts):
        beside, cpu_beside = _measure("both teams", target.api, consumers[1])

    both = alone, beside
    _row("the quiet team", "alone", "beside the mistakes")
    _row("records stored", *(len(one.stored) for one in both))
    _row("records polled", *(len(one.polled) for one in both))
    _row("records pushed", *(len(one.pushed) for one in both))
    _row("failed calls", *(f"{one.failures.total()} of {one.calls.total()}" for one in both))
    ratios = {}
    for name in "put", "poll", "delivery":
        without, during = (_p99_ms(getattr(one, f"{name}_seconds")) for one in both)
        ratios[name] = during / without
        _row(f"p99 of a {name}", f"{without:.1f} ms", f"{during:.1f} ms ({ratios[name]:.1f} times)")
    _row("CPU in use", f"{cpu_alone:.0%}", f"{cpu_beside:.0%}")
    peaks = [footprint.process_figure(member, "status", "VmHWM") << 10 for member in cluster.running()]
    print("peak MiB of the nodes:", [peak >> 20 for peak in peaks])
    for name, count in counts.items():
        print(f"{name}: {dict(count)}")

    for one in both:
        assert not one.failures, one.failures
        assert len(one.stored) >= SECONDS * quiet_team.PUTS_PER_SECOND * quiet_team.RECORDS_PER_PUT
        assert one.polled == one.stored == one.pushed
    assert max(peaks) <= MEMORY_LIMIT_BYTES
    assert counts["tails"]["running"] == TAILS and counts["replay"]["200"], "the noisy team was locked out"
    assert cpu_beside <= CPU_SHARE_MAX, "the CPU is saturated, so the latencies mean nothing: use an idle machine"
    assert max(ratios.values()) <= P99_RATIO_MAX, ratios
