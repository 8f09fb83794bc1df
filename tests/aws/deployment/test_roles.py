"""Nodes with separate roles, their readiness, and the cluster's health."""

import json
from pathlib import Path

import clients
import cluster as clusters
import node as nodes
import operators
import pytest
import reading
import servers
from botocore.exceptions import ClientError
from cluster import wait_until

STREAM = "orders"


class Fleet:
    """Nodes of `anabranch server` by name. The `listed` ones form the cluster, and the others join it."""

    def __init__(self, cluster, listed):
        self.cluster = cluster
        self.peers = {name: clusters.free_address() for name in listed}
        self.nodes = {}
        (cluster.directory / "secret").write_text(servers.SECRET)
        servers.start(cluster, [self.configure(name, roles) for name, roles in listed.items()])

    def configure(self, name, roles):
        directory, peer = self.cluster.directory, self.peers.get(name) or clusters.free_address()
        if name in self.peers:
            entries = ", ".join(f'{{ id = {n}, peer = "{at}" }}' for n, at in enumerate(self.peers.values(), 1))
            place = f"node_id = {list(self.peers).index(name) + 1}\nnodes = [{entries}]"
        else:
            place = f"join = {json.dumps(list(self.peers.values()))}"
        file = directory / f"{name}.toml"
        file.write_text(f"""
data_dir = "{directory / name}"
listen = "{clusters.free_address()}"
groups = 2
credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]
[cluster]
name = "{name}"
peer_listen = "{peer}"
secret_file = "{directory / "secret"}"
rejoin_when_removed = {"false" if roles == "gateway" else "true"}
{place}
""")
        command = [nodes.binary(), "server", "--config", str(file), "--roles", roles]
        self.nodes[name] = clusters.Member(command, directory / name, self.cluster.open_log(f"{name}.log"), peer)
        return self.nodes[name]

    def start(self, *names):
        for name in names:
            self.cluster.nodes.pop(self.nodes[name].id, None)
        servers.start(self.cluster, [self.nodes[name] for name in names])

    def wait_ready(self, *names):
        for member in (self.nodes[name] for name in names or self.nodes):
            wait_until(lambda m=member: clusters.page(m.api, "/health/ready"), lambda m=member: m.status()["reasons"])

    def listing(self, through):
        return {entry["name"]: entry for entry in operators.told(self.nodes[through].api, "node", "ls")["nodes"]}

    def voters(self, through):
        """The names of each group's voters."""
        names = {entry["id"]: name for name, entry in self.listing(through).items()}
        groups = operators.told(self.nodes[through].api, "group", "ls")["groups"]
        return [{names.get(r["node"]) for r in group["replicas"] if r["state"] == "voter"} for group in groups]


@pytest.fixture
def make_fleet(tmp_path):
    cluster = clusters.Cluster(tmp_path)
    yield lambda listed: Fleet(cluster, listed)
    print(*cluster.last_lines(60), sep="\n")
    cluster.end()


def _put(api):
    put = clients.kinesis(api, attempts=5).put_record(StreamName=STREAM, PartitionKey="k", Data=b"x")
    return put["SequenceNumber"]


def _read(api):
    shards = reading.stream_to_tip(clients.kinesis(api, attempts=5), STREAM)
    return [record["SequenceNumber"] for records in shards.values() for record in records]


def test_each_role_does_its_own_job_and_a_gateway_can_be_replaced(make_fleet):
    metadata, storage = {f"meta-{n}" for n in range(3)}, {f"store-{n}" for n in range(3)}
    fleet = make_fleet(dict.fromkeys(sorted(metadata), "metadata") | dict.fromkeys(sorted(storage), "storage"))
    gateway = fleet.configure("gateway", "gateway")
    fleet.start("gateway")
    fleet.wait_ready()
    assert fleet.voters("gateway") == [metadata] + [storage] * 7

    clients.kinesis(gateway.api).create_stream(StreamName=STREAM, ShardCount=1)
    put = [_put(gateway.api)]
    with pytest.raises(ClientError, match="does not have the gateway role"):
        clients.kinesis(fleet.nodes["store-0"].api).list_streams()

    first = gateway.id
    gateway.kill()
    assert operators.told(fleet.nodes["meta-0"].api, "health")["healthy"]
    wait_until(lambda: "gateway" not in fleet.listing("meta-0"), "the stopped gateway to leave the list")
    fleet.start("gateway")
    fleet.wait_ready("gateway")
    assert gateway.id != first and _read(gateway.api) == put


def test_scaling_in_and_a_change_of_roles_move_replicas_and_votes(make_fleet):
    everything = "gateway,metadata,storage"
    fleet = make_fleet({f"pod-{n}": everything for n in range(3)})
    fleet.wait_ready()
    api = fleet.nodes["pod-1"].api
    clients.kinesis(api).create_stream(StreamName=STREAM, ShardCount=1)
    put = [_put(api)]
    refused = operators.ask(api, "node", "scale-in", "pod", "--keep", "2")
    assert refused.returncode == 1 and "only 2 storage nodes would remain" in refused.stderr

    extra = fleet.configure("pod-3", everything)
    fleet.start("pod-3")
    wait_until(lambda: fleet.listing("pod-1").get("pod-3", {}).get("leads"), "the new node to lead")
    first = extra.id
    # Neither DNS nor the count knows pod-3, but the cluster does.
    unknown = ["--pod-domain=.invalid.", "--pod-count=3"]
    assert operators.told(api, "node", "scale-in", "pod", "--keep", "3", *unknown) == {"removed": [first]}
    extra.stop()
    fleet.start("pod-3")
    assert extra.id != first

    founder = fleet.nodes["pod-0"]
    founder.stop()
    founder.start_command[-1] = "gateway,storage"
    fleet.start("pod-0")
    wait_until(lambda: fleet.voters("pod-1")[0] == {"pod-1", "pod-2", "pod-3"}, "the vote to move")
    assert operators.told(api, "health", "--wait")["healthy"] and _read(founder.api) == put


def test_a_lost_quorum_shows_in_health_and_turns_the_last_node_unready(make_fleet):
    fleet = make_fleet({f"pod-{n}": "gateway,metadata,storage" for n in range(3)})
    fleet.wait_ready()
    survivor = fleet.nodes["pod-0"]
    assert [len(voters) for voters in fleet.voters("pod-0")] == [3] * 8
    assert operators.told(survivor.api, "health", "--wait", "--round-trip")["groups"] == 8

    fleet.nodes["pod-1"].kill()
    fleet.nodes["pod-2"].kill()
    gauges = {"nodes_down": 2, "groups_without_leader": 8, "groups_under_replicated": 8}
    wait_until(lambda: {name: survivor.metric(f"anabranch_cluster_{name}") for name in gauges} == gauges, "the gauges")
    unhealthy = operators.ask(survivor.api, "health")
    assert unhealthy.returncode == 1 and "the catalog has no leader" in json.loads(unhealthy.stdout)["problems"]
    assert f"(pod-1 at {fleet.peers['pod-1']}) is down" in unhealthy.stdout
    down = {"pod-0": False, "pod-1": True, "pod-2": True}
    assert {name: entry["down"] for name, entry in fleet.listing("pod-0").items()} == down
    wait_until(lambda: {entry["name"]: entry["down"] for entry in survivor.status()["nodes"]} == down, "the status")
    warnings = [line for line in Path(survivor.log.name).read_text().splitlines() if "WARN" in line]
    assert any("node is down" in line for line in warnings) and any("has no leader" in line for line in warnings)
    wait_until(lambda: clusters.page(survivor.api, "/health/ready") is None, "the node to turn unready")

    survivor.kill()
    fleet.start("pod-0")
    wait_until(lambda: "replicas: the catalog has no leader" in survivor.status()["reasons"], "the reason")
    assert clusters.page(survivor.api, "/health/ready") is None
    fleet.start("pod-1", "pod-2")
    fleet.wait_ready()
    assert operators.told(survivor.api, "health", "--wait", "--timeout", "60")["healthy"]
