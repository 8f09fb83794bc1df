"""SeaweedFS as an S3-compatible store. It listens only on loopback and calls no other host."""

import contextlib
import json
import signal
import subprocess
from pathlib import Path

import boto3
import programs
from botocore.config import Config
from botocore.exceptions import ClientError
from botocore.exceptions import ConnectionError as NotConnected
from cluster import free_address, page, wait_until

BUCKET = "backups"
REGION = "us-east-1"
ACCESS_KEY = "STOREKEY"
SECRET_KEY = "store-secret"
PORTS = [f"{server}.port{kind}" for server in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")]


class Seaweed(contextlib.AbstractContextManager):
    """A server in `folder`, with the empty bucket BUCKET. It verifies signatures."""

    def __init__(self, folder):
        self.folder, self.log = folder, folder / "weed.log"
        ports = set()
        while len(ports) < len(PORTS):
            ports.add(free_address().rpartition(":")[2])
        self.ports = dict(zip(PORTS, ports, strict=True))
        self.endpoint = f"http://127.0.0.1:{self.ports['s3.port']}"
        self.client = self._client(ACCESS_KEY)
        self.actions = {ACCESS_KEY: ["Admin", "Read", "Write", "List"]}

    def _client(self, access_key):
        return boto3.client(
            "s3",
            endpoint_url=self.endpoint,
            region_name=REGION,
            aws_access_key_id=access_key,
            aws_secret_access_key=SECRET_KEY,
            config=Config(retries={"total_max_attempts": 1}),
        )

    def variables(self):
        """The variables with which `anabranch backup` uses this server."""
        return {
            "ANABRANCH_S3_ENDPOINT": self.endpoint,
            "ANABRANCH_S3_REGION": REGION,
            "ANABRANCH_S3_ACCESS_KEY_ID": ACCESS_KEY,
            "ANABRANCH_S3_SECRET_ACCESS_KEY": SECRET_KEY,
        }

    def grant(self, access_key):
        """Adds a key that may read and write, and returns its variables."""
        self._set_actions(access_key, ["Read", "Write", "List"])
        return self.variables() | {"ANABRANCH_S3_ACCESS_KEY_ID": access_key}

    def revoke_writes(self, access_key):
        self._set_actions(access_key, ["Read", "List"])

    def _set_actions(self, access_key, actions):
        self.actions[access_key] = actions
        self._write_identities()
        self.process.send_signal(signal.SIGHUP)
        client = self._client(access_key)

        def may_write():
            with contextlib.suppress(ClientError):
                return bool(client.delete_object(Bucket=BUCKET, Key="absent"))
            return False

        self._wait_for(lambda: may_write() == ("Write" in actions), "the new rights")

    def _write_identities(self):
        identities = [
            {"name": key, "credentials": [{"accessKey": key, "secretKey": SECRET_KEY}], "actions": actions}
            for key, actions in self.actions.items()
        ]
        (self.folder / "s3.json").write_text(json.dumps({"identities": identities}))

    def objects(self):
        """The size of each object, by key."""
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
        return {each["Key"]: each["Size"] for page in pages for each in page.get("Contents", [])}

    def __enter__(self):
        self.folder.mkdir()
        self._write_identities()
        options = self.ports | {
            "dir": self.folder,
            "ip": "127.0.0.1",
            "ip.bind": "127.0.0.1",
            "master.telemetry": "false",
            "master.peers": "none",
            "volume.max": 32,
            "s3": "true",
            "s3.config": self.folder / "s3.json",
            "s3.iam": "false",
            "s3.port.iceberg": 0,
        }
        command = [programs.weed(), "server", *(f"-{name}={value}" for name, value in options.items())]
        # It reads configuration files from the working and the home directory, and AWS keys from variables.
        environment = {"HOME": str(self.folder), "AWS_EC2_METADATA_DISABLED": "true"}
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, cwd=self.folder, env=environment, stdout=log, stderr=log)
        try:
            self._wait_for(self._create_bucket, "a bucket")
            # A new master can fail uploads during its first 15 seconds. It creates a second volume only after them.
            master = f"http://127.0.0.1:{self.ports['master.port']}"
            self._wait_for(lambda: page(master, f"/vol/grow?collection={BUCKET}&count=2", 60), "volumes")
        except BaseException:
            self.__exit__()
            raise
        return self

    def _wait_for(self, condition, what):
        def failure():
            return f"{what} of SeaweedFS. Its log ends with:\n{self.log.read_text()[-4000:]}"

        def check():
            assert self.process.poll() is None, f"the process ended before {failure()}"
            return condition()

        wait_until(check, failure)

    def _create_bucket(self):
        with contextlib.suppress(NotConnected, ClientError):
            return self.client.create_bucket(Bucket=BUCKET)

    def __exit__(self, *_failure):
        self.process.kill()
        self.process.wait()
        # It also listens on Unix sockets, most of whose paths have no option.
        for port in self.ports.values():
            for socket in Path("/tmp").glob(f"seaweedfs-*-{port}.sock"):
                socket.unlink()
