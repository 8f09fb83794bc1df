"""The commands of the migration guide work in sequence, with moto in the role of AWS."""

import contextlib
import json
import os
import re
import signal
import subprocess
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import programs
from mirroring import Stream, leases, set_lease, shard_id
from node import binary

BLOCK = re.compile(r"^```(sh|text)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def an_application_moves_from_aws_and_back(moto, target, tmp_path):
    # The first block has the addresses, which the test replaces.
    _, *blocks = BLOCK.findall((programs.ROOT / "docs/guides/migrating.md").read_text())
    script, shown = ("".join(code for kind, code in blocks if kind == wanted) for wanted in ("sh", "text"))
    assert "://" not in script
    keys = "".join(f"[{name}]\naws_access_key_id = a\naws_secret_access_key = b\n" for name in ("aws", "anabranch"))
    (tmp_path / "keys").write_text(keys)
    variables = {
        "PATH": os.pathsep.join([str(Path(binary()).parent), str(Path(sys.executable).parent), os.environ["PATH"]]),
        "KINESIS": moto.api,
        "CLUSTER": target.api,
        "AWS_ENDPOINT_URL": moto.api,
        "AWS_DEFAULT_REGION": moto.client.meta.region_name,
        "AWS_SHARED_CREDENTIALS_FILE": str(tmp_path / "keys"),
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    # The guide's starting point: three bookings, of which the application has processed two.
    source = Stream(moto.api, "bookings").create(1)
    puts = [source.call("put_record", PartitionKey="k", Data=f"booking-{nth}") for nth in (1, 2, 3)]
    set_lease(moto, shard_id(0), puts[1]["SequenceNumber"], table="billing")

    command = ["bash", "-euo", "pipefail", "-c", script]
    with (tmp_path / "printed").open("w") as printed:
        shell = subprocess.Popen(command, cwd=tmp_path, env=variables, stdout=printed, start_new_session=True)
    try:
        assert shell.wait(programs.SECONDS_MAX) == 0
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
    lines = iter((tmp_path / "printed").read_text().splitlines())
    for line in shown.splitlines():
        assert any(printed.startswith(line.removesuffix("…")) for printed in lines), line

    for stream, table in [(Stream(target.api, "bookings"), "billing"), (Stream(moto.api, "bookings-2"), "billing-2")]:
        records = stream.records(shard_id(0))
        assert [record["Data"] for record in records] == [b"booking-%d" % nth for nth in (1, 2, 3, 4)]
        assert leases(stream, table) == {shard_id(0): (records[1]["SequenceNumber"], 0)}


def a_trigger_that_starts_after_the_last_copy_gets_only_new_records(source, target, mirror):
    received = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            received.extend(json.loads(self.rfile.read(int(self.headers["content-length"])))["Records"])
            self.send_response_only(200)
            self.end_headers()

    source.create(1).write()
    mirror.catch_up()
    with HTTPServer(("127.0.0.1", 0), Handler) as handler:
        handler.timeout = programs.SECONDS_MAX
        url = f"http://127.0.0.1:{handler.server_port}"
        assert (
            b"ready" in mirror.start("trigger", target.name, "--group=a", "--from=now", "--url", url).stdout.readline()
        )
        target.call("put_record", PartitionKey="new", Data=b"x")
        handler.handle_request()
    assert [record["kinesis"]["partitionKey"] for record in received] == ["new"]
