"""The drill of the manual."""

import os
import re
import socket
import subprocess
from pathlib import Path

import clients
from channels import archive
from data_commands import SECONDS_MAX, Commands
from node import binary

PAGE = Path(__file__).resolve().parents[3] / "docs/operations/backups.md"
PROBES = """
anabranch tail orders --from start --exit-at-end
if AWS_ACCESS_KEY_ID=any AWS_SECRET_ACCESS_KEY=any anabranch tail orders --from start --exit-at-end; then false; fi
"""


def the_drill_serves_the_decrypted_records_only_to_its_own_key(start_node, tmp_path):
    node = start_node("--stream=orders:1")
    client = clients.kinesis(node.api)
    client.start_stream_encryption(StreamName="orders", EncryptionType="KMS", KeyId="alias/aws/kinesis")
    archive.wait_active(client, "orders")
    Commands(node.api).output("put", "orders", stdin=b"confidential")
    Commands(node.api).output("backup", "create", tmp_path / "LOCATION")

    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    [script] = re.findall(r"## Run a drill.*?```sh\n(.*?)```", PAGE.read_text(), re.DOTALL)
    script = script.replace("14567", str(port)).replace("COPY_OF_THE_KEY_FILE", f"{node.data_dir}/master-keys")
    script = "trap 'kill $!' ERR\n" + script.replace("anabranch stream ls\n", PROBES)
    (tmp_path / "anabranch").symlink_to(binary())
    environment = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    done = subprocess.run(
        ["bash", "-ec", script], cwd=tmp_path, env=environment, capture_output=True, timeout=SECONDS_MAX, check=False
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.count(b"confidential") == 1
