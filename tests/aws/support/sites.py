"""A site of three servers, with the commands of docs/operations/disaster-recovery.md."""

import json
from pathlib import Path
from typing import Self

import clients
import seaweed
import servers
from cluster import Cluster
from data_commands import Commands
from tiered import KEYS
from upgrading import configure

LOCATION = f"s3://{seaweed.BUCKET}/saved"
TIER = f"s3://{seaweed.BUCKET}/tier"


class Site:
    """Sites in one `folder` share the key file. `store` has the variables of the backup commands."""

    def __init__(self, folder: Path, name: str, store: dict[str, str]) -> None:
        key_file = folder / "master-keys"
        if not key_file.exists():
            Commands("").output("key", "new", "--file", key_file)
        settings = f"""
[encryption]
key_file = {json.dumps(str(key_file))}

[tier]
location = "{TIER}"
endpoint = "{store["ANABRANCH_S3_ENDPOINT"]}"
access_key = "{store["ANABRANCH_S3_ACCESS_KEY_ID"]}"
secret_key = "{store["ANABRANCH_S3_SECRET_ACCESS_KEY"]}"
local_retention_seconds = 1
"""
        self.store = store
        self.cluster = Cluster(folder / name)
        self.members = configure(self.cluster, 3, settings)

    def __enter__(self) -> Self:
        try:
            servers.start(self.cluster, self.members)
            self.cluster.wait_settled()
        except BaseException:
            self.cluster.kill_all()
            raise
        self.api = self.members[0].api
        self.kinesis = clients.kinesis(self.api, attempts=10)
        self.run = Commands(self.api, **KEYS, **self.store)
        return self

    def __exit__(self, *_failure: object) -> None:
        self.kill()
        self.cluster.end()

    def kill(self) -> None:
        """Kills the commands and the nodes."""
        self.run.__exit__()
        self.cluster.kill_all()

    def start_series(self) -> None:
        self.series = self.run.start("backup", "create", LOCATION, "--refer-to-tier", "--every=5s", "--keep-for=48h")

    def wait_for_backups(self, count: int) -> None:
        """Reads the next `count` backups from the output of the series."""
        for _ in range(count):
            assert any(line.startswith(b"created backup") for line in self.series.stdout), self.series.stderr.read()

    def stop_series(self) -> None:
        self.series.terminate()
        assert self.series.wait() == 0, self.series.stderr.read()

    def stop_nodes(self) -> None:
        for member in self.members:
            member.child.terminate()
        assert [member.wait() for member in self.members] == [0, 0, 0]

    def salvage(self) -> None:
        for member in self.members:
            self.run.output("backup", "salvage", LOCATION, "--data-dir", member.data, "--refer-to-tier")

    def take_over(self) -> None:
        self.run.output("backup", "create", LOCATION, "--refer-to-tier", "--take-over")
