"""Python stubs of the public gRPC API, generated once per process from proto/."""

import atexit
import importlib
import shutil
import sys
import tempfile
from pathlib import Path

import grpc
import grpc_tools
from grpc_tools import protoc

ROOT = Path(__file__).resolve().parents[3]
FOLDER = tempfile.mkdtemp(prefix="anabranch-stubs-")
atexit.register(shutil.rmtree, FOLDER)

_arguments = [f"-I{ROOT / 'proto'}", f"-I{Path(grpc_tools.__file__).parent / '_proto'}"]
_arguments += [f"--python_out={FOLDER}", f"--grpc_python_out={FOLDER}"]
assert protoc.main(["protoc", *_arguments, *map(str, (ROOT / "proto/anabranch/v1").glob("*.proto"))]) == 0
sys.path.append(FOLDER)

pb = importlib.import_module("anabranch.v1.consumer_groups_pb2")
rpc = importlib.import_module("anabranch.v1.consumer_groups_pb2_grpc")


def consumer_groups(api):
    """A ConsumerGroups stub for a node's `http://` endpoint."""
    return rpc.ConsumerGroupsStub(grpc.insecure_channel(api.removeprefix("http://")))
