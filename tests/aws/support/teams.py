"""A server whose log and users a test controls, and the list of everything that it serves."""

import base64
import importlib
import json
import re
from pathlib import Path
from typing import Any

import clients
import grpc
import grpc_stubs
import iam_roles
from google.protobuf import message_factory

Keys = tuple[str, str, str | None]
ROOT = grpc_stubs.ROOT
_FILES = [
    importlib.import_module(f"anabranch.v1.{path.stem}_pb2").DESCRIPTOR
    for path in (ROOT / "proto/anabranch/v1").glob("*.proto")
]
GRPC_METHODS = {
    method.name: method for file in _FILES for service in file.services_by_name.values() for method in service.methods
}


def operations() -> dict[str, tuple[str, str]]:
    """The rows of the table of operations: `Read` or `Write`, and the output type."""
    table = (ROOT / "crates/engine/service/src/operations.rs").read_text()
    rows = re.findall(r"^ +(\w+) \[(Read|Write)[^\]]*\]\n.* -> (.*);$", table, re.MULTILINE)
    assert len(rows) == len(re.findall(r"^ +\w+::\w+\(\w*\) -> ", table, re.MULTILINE)) > 60
    return {name: (kind, output) for name, kind, output in rows}


class Server(iam_roles.Server):
    """Logs to a file. `variables` set configuration keys."""

    def __init__(self, directory: Path, users: dict[str, Any], **variables: str) -> None:
        super().__init__(directory, users)
        self.log = directory / "node.log"
        self.certificate = self.data_dir / "tls/self-signed.crt"
        self.environment = {f"ANABRANCH_SERVER_{name.upper()}": value for name, value in variables.items()}

    def command(self) -> list[str]:
        return ["sh", "-c", 'exec "$@" 2>"$0"', str(self.log), *super().command()]

    def grpc(self, name: str, keys: Keys, requests: Any = None, **fields: Any) -> Any:
        """Starts a call with `fields`, or with the fields of each of `requests`. Returns a future or a stream."""
        method = GRPC_METHODS[name]
        message = message_factory.GetMessageClass(method.input_type)
        trust = grpc.ssl_channel_credentials(self.certificate.read_bytes())
        channel = grpc.secure_channel(str(self.tls).removeprefix("https://"), trust)
        sides = ["stream" if streams else "unary" for streams in (method.client_streaming, method.server_streaming)]
        path = f"/{method.containing_service.full_name}/{name}"
        call = getattr(channel, "_".join(sides))(path, lambda request: message(**request).SerializeToString())
        metadata = [("authorization", basic(keys))] + ([("x-amz-security-token", keys[2])] if keys[2] else [])
        start = call if method.server_streaming else call.future
        return start(requests or fields, metadata=metadata, timeout=clients.CALL_SECONDS_MAX)

    def audit(self) -> list[dict[str, Any]]:
        """Stops the node, which flushes its JSON log, and returns the fields of the audit lines."""
        self.end()
        lines = [json.loads(line) for line in self.log.read_text().splitlines() if line.startswith("{")]
        return [line["fields"] for line in lines if line["target"] == "anabranch_audit"]


def basic(keys: Keys) -> str:
    return "Basic " + base64.b64encode(f"{keys[0]}:{keys[1]}".encode()).decode()
