"""The processes of the soak: three nodes, a continuous backup and a frozen consumer."""

import json
import os
import select
import signal
import subprocess
import time
from dataclasses import dataclass
from typing import Any

import clients
import iam_roles
import node
import programs
import servers
from authorities import Authority
from cluster import PATIENCE_SECONDS, Cluster, Member, free_address, wait_until
from places import Place

# The chart's default pod, and the budget that a node chooses in it.
MEMORY_LIMIT_BYTES = 1 << 30
BUDGET_BYTES = 384 << 20
GRACE_SECONDS = 60
BACKUP_EVERY = "10s"


@dataclass(frozen=True)
class Endpoint:
    """The address at which clients reach a node."""

    process: Member | node.Node
    api: str

    def is_running(self) -> bool:
        return bool(self.process.is_running())


class Endpoints:
    """Stands for a cluster in the clients of `history.py`."""

    def __init__(self, endpoints: list[Endpoint]) -> None:
        self.nodes = dict(enumerate(endpoints))

    def apis(self) -> list[str]:
        return [endpoint.api for endpoint in self.nodes.values() if endpoint.is_running()]


class Deployment:
    """Starts the nodes with `binary`. Commands run with the current value of that attribute."""

    def __init__(self, cluster: Cluster, binary: str) -> None:
        self.cluster = cluster
        self.binary = binary
        self.tier = cluster.directory / "tier"
        self.tier.mkdir()
        self.authority = Authority(cluster.directory, "ca")
        os.environ["AWS_CA_BUNDLE"] = str(self.authority.certificate)
        programs.run(binary, "key", "new", "--file", cluster.key_file)
        (cluster.directory / "secret").write_text(servers.SECRET)

        peers = [free_address() for _ in range(3)]
        self.endpoints = Endpoints([self._configure(number, peers) for number in (1, 2, 3)])
        self.members: list[Member] = [endpoint.process for endpoint in self.endpoints.nodes.values()]
        cluster.splits_groups = True
        servers.start(cluster, self.members)
        cluster.wait_settled()

    def _configure(self, number: int, peers: list[str]) -> Endpoint:
        data = self.cluster.directory / f"server-{number}"
        certificate, key = self.authority.issue(data, "IP:127.0.0.1")
        tls = {"certificate": str(certificate), "key": str(key)}
        settings = {
            "data_dir": str(data),
            "listen": free_address(),
            "tls_listen": free_address(),
            "tls": tls,
            "credentials": [{"access_key": clients.ACCESS_KEY, "secret_key": clients.SECRET_KEY}],
            "memory": {"budget_bytes": BUDGET_BYTES},
            "encryption": {"key_file": str(self.cluster.key_file)},
            "tier": {"location": str(self.tier), "grace_seconds": GRACE_SECONDS},
            "cluster": {
                "peer_listen": peers[number - 1],
                "secret_file": str(self.cluster.directory / "secret"),
                "node_id": number,
                "nodes": peers,
                "tls": tls | {"authority": str(self.authority.certificate)},
            },
        }
        file = data.with_suffix(".toml")
        file.write_text(iam_roles.toml(settings))
        command = [self.binary, "server", "--config", str(file)]
        log = self.cluster.open_log(f"{data.name}.log")
        member = Member(command, data, log, peers[number - 1], Place(data.name, data))
        return Endpoint(member, f"https://{settings['tls_listen']}")

    def environment(self) -> dict[str, str]:
        return node.clean_environment() | {
            "ANABRANCH_ENDPOINT": ",".join(endpoint.api for endpoint in self.endpoints.nodes.values()),
            "AWS_ACCESS_KEY_ID": clients.ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY,
        }

    def run(self, *words: object) -> str:
        """The output of a command, which must succeed."""
        return programs.run(self.binary, *words, env=self.environment()).stdout

    def json(self, *words: object) -> Any:
        return json.loads(self.run(*words, "--output", "json"))

    def spawn(self, *words: object, **streams: Any) -> subprocess.Popen[bytes]:
        return subprocess.Popen([self.binary, *map(str, words)], env=self.environment(), **streams)

    def restart(self, member: Member, binary: str) -> None:
        member.stop()
        member.start_command[0] = binary
        member.start()
        self.cluster.wait_settled()


class Backups:
    """`backup create --every`. It keeps one hourly backup beside the newest."""

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.location = deployment.cluster.directory / "backups"
        self.output = deployment.cluster.directory / "backup.out"
        self.log = deployment.cluster.open_log("backup.log")
        self.start()

    def start(self) -> None:
        words = "backup", "create", self.location, "--every", BACKUP_EVERY, "--keep", 1
        with self.output.open("ab") as output:
            self.process = self.deployment.spawn(*words, stdout=output, stderr=self.log)

    def count(self) -> int:
        assert self.process.poll() is None, f"the backup ended with {self.process.returncode}: see {self.log.name}"
        return self.output.read_text().count("created backup")

    def age_seconds(self) -> float:
        return time.time() - self.output.stat().st_mtime

    def wait_for_new(self) -> None:
        """Returns once a backup has finished that began after this call."""
        wanted = self.count() + 2
        wait_until(lambda: self.count() >= wanted, "a new backup")

    def stop(self) -> None:
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(PATIENCE_SECONDS) == 0, f"the backup did not stop cleanly: see {self.log.name}"

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class FrozenConsumer:
    """A `tail` from the oldest record, whose output is never read. It keeps its calls open, and stops receiving."""

    def __init__(self, deployment: Deployment, stream: str) -> None:
        self.deployment = deployment
        self.stream = stream
        self.log = deployment.cluster.open_log("frozen.log")
        self.process: subprocess.Popen[bytes] | None = None

    def restart(self) -> None:
        """The node must free what the previous process held."""
        assert self.process is None or self.process.poll() is None, f"the frozen consumer ended: see {self.log.name}"
        self.kill()
        words = "tail", self.stream, "--from", "start"
        self.process = self.deployment.spawn(*words, stdout=subprocess.PIPE, stderr=self.log)
        assert select.select([self.process.stdout], [], [], PATIENCE_SECONDS)[0], "the frozen consumer got no record"

    def kill(self) -> None:
        if self.process:
            with self.process:
                self.process.kill()
