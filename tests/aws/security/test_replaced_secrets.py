"""A running command follows a replaced key or certificate authority, or exits so that its supervisor restarts it."""

import json

import pytest
from data_commands import SECONDS_MAX, Commands
from tls_server import TlsServer

pytestmark = [pytest.mark.slow]


@pytest.fixture
def server(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with TlsServer(tmp_path) as server:
        Commands(server.tls, **server.variables()).output("stream", "create", "orders")
        yield server


def _write_files(folder, secret):
    (folder / "credentials").write_text(f"[ops]\naws_access_key_id = admin\naws_secret_access_key = {secret}\n")
    flow = {"filePattern": str(folder / "app.log"), "kinesisStream": "orders", "initialPosition": "START_OF_FILE"}
    key = {"awsAccessKeyId": "admin", "awsSecretAccessKey": secret}
    (folder / "agent.json").write_text(json.dumps(key | {"checkpointFile": "checkpoints", "flows": [flow]}))


def the_agent_the_mirror_and_a_backup_follow_their_files_through_two_changes(server, tmp_path):
    """The backup changes to HTTP/1.1 at the first one."""
    _write_files(tmp_path, "first")
    with Commands(server.tls, AWS_SHARED_CREDENTIALS_FILE="credentials", **server.variables()) as commands:
        commands.start("agent", "--config=agent.json")
        sides = [f"--{side}{word}" for side in ("source", "target") for word in (f"={server.tls}", "-profile=ops")]
        assert b"ready" in commands.start("mirror", "run", "orders", "--target-stream=copy", *sides).stdout.readline()
        backup = commands.start("backup", "create", "backups", "--every=5s", "--profile=ops")

        for count, name in enumerate(["first", "second", "third"], start=1):
            if count > 1:
                server.kill()
                server.configure(secret_key=name)
                server.replace_authority(name)
                server.start()
                _write_files(tmp_path, name)
            with (tmp_path / "app.log").open("a") as log:
                print(name, file=log)
            copied = commands.output("tail", "copy", "--from=start", f"--count={count}", "--profile=ops")
            assert copied.split()[-1] == name.encode()
            assert any(f" {2 * count} records".encode() in line for line in backup.stdout)


def commands_with_a_key_in_their_variables_exit_once_it_is_replaced(server):
    with Commands(server.tls, **server.variables()) as commands:
        commands.output("put", "orders", stdin=b"record")
        commands.start("backup", "create", "backups", "--every=5s")
        commands.start("tail", "orders", "--from=start")
        commands.start("consume", "orders", "--group=billing")
        sides = [f"--{side}={server.tls}" for side in ("source", "target")]
        commands.start("mirror", "run", "orders", "--target-stream=copy", *sides)
        assert all(process.stdout.readline() for process in commands.started)

        server.kill()
        server.configure(secret_key="second")
        server.start()

        for process in commands.started:
            _, errors = process.communicate(timeout=SECONDS_MAX)
            assert process.returncode == 1 and b"signature" in errors.lower(), errors


def a_backup_command_names_the_certificate_of_its_store_as_the_cause(server):
    commands = Commands("", ANABRANCH_S3_ACCESS_KEY_ID="any", ANABRANCH_S3_SECRET_ACCESS_KEY="any")
    error = commands.error("backup", "ls", "s3://backups/production", "--s3-endpoint", server.tls)
    assert "UnknownIssuer; set SSL_CERT_FILE" in error and "s3://backups/production/manifests" in error
