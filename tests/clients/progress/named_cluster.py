"""Production nodes with TLS and names, each with its own network namespace and disk.

The clients and HAProxy share one more namespace, which has no route to anything else. This process observes from an
address that no fault touches.
"""

import re
import subprocess
from contextlib import ExitStack

import clients
import network
import places
import programs
import pytest
import servers
from authorities import Authority
from cluster import Cluster, Member, wait_until
from data_commands import Commands
from driver_programs import require
from name_server import NameServer
from network import CLIENTS, OWN_PLACE, PEERS
from node import binary
from numbered_stream import KEYS

DOMAIN = "anabranch.test"
PLAIN_PORT, TLS_PORT, PEER_PORT, GRPC_PROXY_PORT = 4567, 4568, 4569, 4577
# The ways in which a client reaches the nodes.
LISTED, TCP_PROXY, GRPC_PROXY = "listed", "tcp-proxy", "grpc-proxy"


class NamedCluster(ExitStack):
    def __init__(self, folder, count):
        super().__init__()
        self.folder = folder
        self.numbers = list(range(1, count + 1))
        self.clients_place = count + 1
        self.authority = Authority(folder, "authority")

    def __enter__(self):
        if reason := network.lacking():
            pytest.skip(reason)
        require("nft")
        with ExitStack() as stack:
            stack.push(self)
            self._start()
            stack.pop_all()
        return self

    def _start(self):
        self.network = self.enter_context(network.Network(self.clients_place))
        self.own_address = self.network.address(CLIENTS, OWN_PLACE)
        self.clients_address = self.network.address(CLIENTS, self.clients_place)
        self.names = self.enter_context(NameServer(self.folder, host=self.own_address))
        self.names.addresses[f"proxy.{DOMAIN}"] = self.clients_address

        homes, lacking = self.enter_context(places.places(self.folder / "places", len(self.numbers), places.ALL[:2]))
        if lacking:
            pytest.skip(", ".join(lacking.values()))
        self.cluster = Cluster(self.folder / "nodes", groups=2 * len(self.numbers))
        self.cluster.splits_groups = True
        self.callback(self.cluster.end)
        # By their numbers in the static list, which differ from the ids that the cluster gives them.
        self.members = {node: self._member(node, home) for node, home in zip(self.numbers, homes, strict=True)}
        servers.start(self.cluster, list(self.members.values()))
        self.cluster.wait_settled()
        self._start_proxy()

    def _member(self, node, place):
        address = self.network.address(CLIENTS, node)
        peer_address = self.network.address(PEERS, node)
        self.names.addresses |= {f"node-{node}.{DOMAIN}": address, f"peer-{node}.{DOMAIN}": peer_address}
        names = f"DNS:node-{node}.{DOMAIN},DNS:peer-{node}.{DOMAIN},DNS:proxy.{DOMAIN}"
        certificate, key = self.authority.issue(self.folder / f"node-{node}", names)
        secret = self.folder / "secret"
        secret.write_text(servers.SECRET)
        listed = ", ".join(f'{{ id = {each}, peer = "peer-{each}.{DOMAIN}:{PEER_PORT}" }}' for each in self.numbers)

        file = self.folder / f"node-{node}.toml"
        file.write_text(f"""
data_dir = "{place.data}"
listen = "{address}:{PLAIN_PORT}"
tls_listen = "{address}:{TLS_PORT}"
credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]
tls = {{ certificate = "{certificate}", key = "{key}" }}

[cluster]
peer_listen = "{peer_address}:{PEER_PORT}"
advertise_peer = "peer-{node}.{DOMAIN}:{PEER_PORT}"
secret_file = "{secret}"
node_id = {node}
nodes = [{listed}]
tls = {{ certificate = "{certificate}", key = "{key}", authority = "{self.authority.certificate}" }}
""")
        command = self._at(node, binary(), "server", "--config", file)
        return Member(command, place.data, self.cluster.open_log(f"node-{node}.log"), None, place)

    def _start_proxy(self):
        page = (programs.ROOT / "docs/operations/network.md").read_text()
        text = "global\n  maxconn 1000\n"
        for section in re.findall(r"```\w+\n(listen anabranch-.*?)```", page, re.DOTALL):
            settings, first = re.match(r"(.*?)(  server node-1 .*?\n)", section, re.DOTALL).groups()
            text += settings + "".join(first.replace("node-1", f"node-{node}") for node in self.numbers)
        file = self.folder / "haproxy.cfg"
        file.write_text(text.replace(".example:", f".{DOMAIN}:"))

        log = self.enter_context((self.folder / "haproxy.log").open("wb"))
        proxy = self.enter_context(subprocess.Popen(self.among_clients(require("haproxy"), "-f", file), stderr=log))
        self.callback(proxy.kill)
        probe = self.among_clients(binary(), "stream", "ls", "--endpoint", self.endpoints(TCP_PROXY))
        environment = self.operator(self.numbers).environment | {"AWS_CA_BUNDLE": str(self.authority.certificate)}
        wait_until(lambda: subprocess.call(probe, env=environment, stdout=log, stderr=log) == 0, "HAProxy")

    def _at(self, place, *words):
        return [*self.network.command_at(place), *self.names.command(*words)]

    def among_clients(self, *words):
        return self._at(self.clients_place, *words)

    def endpoints(self, route, order=None):
        if route == LISTED:
            return ",".join(f"https://node-{node}.{DOMAIN}:{TLS_PORT}" for node in order or self.numbers)
        return (
            f"https://proxy.{DOMAIN}:{TLS_PORT}" if route == TCP_PROXY else f"http://proxy.{DOMAIN}:{GRPC_PROXY_PORT}"
        )

    def operator(self, nodes):
        return Commands(",".join(self.members[node].api for node in nodes), **KEYS)

    def health(self, nodes):
        """The exit code and the report."""
        done = self.operator(nodes).run("health")
        return done.returncode, (done.stdout + done.stderr).decode()

    def create_spread_stream(self, name, shards):
        """A small stream would stay in one data group, which a fault can miss. A long retention prevents that."""
        operator = self.operator(self.numbers)
        operator.output("stream", "create", name, "--shards", shards)
        operator.output("stream", "retention", name, "60d")
        operator.output("stream", "rebalance", name)

    def set_rules(self, place, inbound=(), outbound=()):
        """Replaces the packet filter of a place. Packets from and to the observer pass, except those of DNS."""
        chains = {"input": ("saddr", inbound), "output": ("daddr", outbound)}
        script = "flush ruleset\ntable ip faults {\n"
        for hook, (side, rules) in chains.items():
            lines = [f"type filter hook {hook} priority 0", f"ip {side} {self.own_address} ip protocol tcp accept"]
            script += f"chain {hook} {{\n" + "\n".join([*lines, *rules]) + "\n}\n"
        subprocess.run([*self.network.command_at(place), "nft", "-f", "-"], input=script + "}\n", text=True, check=True)
