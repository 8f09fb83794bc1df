"""The configuration of `anabranch server` as users write it: variables, typed files, `config check` and `key new`."""

import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import clients
import node as nodes
import pytest
from cluster import Member, free_address
from programs import ROOT

BOM = "\ufeff"
SECRET = "the secret of this cluster"
# Only ends a hung test.
COMMAND_SECONDS_MAX = 120
MINIMAL = {
    "ANABRANCH_SERVER_DATA_DIR": "data",
    "ANABRANCH_SERVER_LISTEN": "127.0.0.1:0",
    "ANABRANCH_SERVER_CLUSTER_BOOTSTRAP": "true",
    "ANABRANCH_SERVER_ACCESS_KEY": clients.ACCESS_KEY,
    "ANABRANCH_SERVER_SECRET_KEY": clients.SECRET_KEY,
}


@pytest.fixture
def run(tmp_path):
    """Runs a command in the test's directory, with these variables."""

    def run(*arguments, **variables):
        return subprocess.run(
            [nodes.binary(), *arguments],
            cwd=tmp_path,
            env=nodes.clean_environment() | variables,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS_MAX,
            check=False,
        )

    return run


@pytest.fixture
def member(tmp_path):
    """Creates nodes that run in the test's directory, and kills those that still run at the end."""
    created = []

    def create(*arguments, **variables):
        settings = [f"{name}={value}" for name, value in variables.items()]
        log = (tmp_path / f"node-{len(created)}.log").open("w")
        command = ["env", "-C", str(tmp_path), *settings, nodes.binary(), *arguments]
        created.append(Member(command, tmp_path / variables.get("ANABRANCH_SERVER_DATA_DIR", "data"), log, None))
        return created[-1]

    yield create
    for each in created:
        if each.is_running():
            each.kill()
        each.log.close()


def _warnings(member):
    return [line for line in Path(member.log.name).read_text().splitlines() if line.startswith("WARNING")]


def a_server_starts_from_variables_alone_and_warns_once_of_unknown_ones(member):
    injected = {"ANABRANCH_PORT": "tcp://127.0.0.1:1", "ANABRANCH_SERVER_PORT": "tcp://127.0.0.1:1"}
    server = member("server", **MINIMAL, **injected, ANABRANCH_CONFIG="", ANABRANCH_JOIN="").start()
    assert clients.kinesis(server.api).list_streams()["StreamNames"] == []
    assert _warnings(server) == [f"WARNING: `anabranch server` ignores these variables: {', '.join(injected)}"]


def the_example_creates_a_cluster_only_on_request(run, member, tmp_path):
    (tmp_path / "node.toml").write_text(run("config", "example").stdout)
    ports = {"ANABRANCH_SERVER_LISTEN": "127.0.0.1:0", "ANABRANCH_SERVER_TLS_LISTEN": "127.0.0.1:0"}
    checked = run("config", "check", "--config", "node.toml")
    assert checked.returncode == 0 and "the first start needs --bootstrap" in checked.stderr
    assert [path.name for path in tmp_path.iterdir()] == ["node.toml"]
    refused = run("server", "--config", "node.toml", **ports)
    assert refused.returncode == 1 and "use --bootstrap" in refused.stderr
    member("server", "--config", "node.toml", "--bootstrap", **ports).start()
    checked = run("config", "check", "--config", "node.toml")
    (warning,) = checked.stderr.splitlines()
    assert "is an example from the manual" in warning
    assert checked.returncode == 0 and "(node 1 of cluster " in checked.stdout


def config_check_lists_the_memory_allowances_of_the_roles(run):
    def allowances(*options):
        checked = run("config", "check", *options, **MINIMAL, ANABRANCH_SERVER_MEMORY_BUDGET_BYTES=str(256 << 20))
        summary, table = checked.stdout.split("\n\n")
        assert summary.endswith("\nmemory budget   256 MiB")
        return {name: int(mib) for name, mib in (row.rsplit(maxsplit=1) for row in table.splitlines()[1:-1])}

    full = allowances()
    assert (full["budget"], full["receipts"], full["queues"]) == (256, 64, 64)
    assert full.pop("total") == sum(full.values())
    assert full.keys() - allowances("--roles", "metadata").keys() == {"tables", "receipts", "queues", "channels"}


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"GROUPS": "0"}, "ANABRANCH_SERVER_GROUPS: groups: must be from 1 to 1024"),
        ({"USERS_FILE": "absent"}, "cannot read absent"),
        ({"CREDENTIALS_FILE": "utf-16"}, "save it as UTF-8"),
        ({"ENCRYPTION_KEY_FILE": "utf-16"}, "save it as UTF-8"),
        ({"TLS_LISTEN": "127.0.0.1:0", "TLS_CERTIFICATE": "absent", "TLS_KEY": "absent"}, "cannot read absent"),
        ({"TIER_LOCATION": "records/production"}, "cannot open the tier"),
        ({"TIER_LOCATION": "s3:/records"}, "s3://BUCKET/PREFIX"),
        ({"DATA_DIR": "."}, 'contains "utf-16" but no identity.toml'),
    ],
)
def config_check_exits_with_2_and_names_the_cause(run, tmp_path, variables, message):
    (tmp_path / "utf-16").write_text("# text", encoding="utf-16")
    checked = run("config", "check", **MINIMAL | {f"ANABRANCH_SERVER_{key}": text for key, text in variables.items()})
    assert (checked.returncode, checked.stdout) == (2, "") and message in checked.stderr


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"TIER_LOCATION": "/absent/volume"}, "starts only if it has this directory"),
        ({"TIER_LOCATION": ".", "TIER_ACCESS_KEY": "id", "TIER_SECRET_KEY": "secret"}, "the tier has S3 settings"),
        ({"QUOTAS_STREAM_STORED_BYTES": "50"}, "every stream at 50 bytes"),
        ({"LISTEN": "192.0.2.1:4567"}, "this machine lacks that address"),
    ],
)
def config_check_warns_of_a_doubtful_setting(run, variables, message):
    checked = run("config", "check", **MINIMAL | {f"ANABRANCH_SERVER_{key}": text for key, text in variables.items()})
    assert checked.returncode == 0 and message in checked.stderr


def a_misspelled_log_level_and_a_missing_key_file_get_warnings_at_start(member):
    typed = {"ANABRANCH_SERVER_TELEMETRY_LOG_FILTER": "warning", "ANABRANCH_SERVER_ENCRYPTION_KEY_FILE": "absent"}
    of_filter, of_keys = _warnings(member("server", **MINIMAL, **typed).start())
    assert 'the log filter "warning"' in of_filter and 'the key file "absent"' in of_keys


def a_tilde_is_the_home_directory_unless_a_directory_of_that_name_holds_data(run, member, tmp_path):
    variables = MINIMAL | {"ANABRANCH_SERVER_DATA_DIR": "~/data", "HOME": str(tmp_path / "home")}
    member("server", **variables).start().kill()
    assert (tmp_path / "home/data/identity.toml").exists() and not (tmp_path / "~").exists()
    (tmp_path / "home").rename(tmp_path / "~")
    checked = run("config", "check", **variables)
    assert "~/data (node 1 of" in checked.stdout and "a directory named ~" in checked.stderr


@pytest.mark.parametrize(("streams", "names"), [("", []), ("a:1, b:1", ["a", "b"])])
def the_stream_variable_may_be_empty_or_have_spaces(start_node, streams, names):
    node = start_node(environment={"ANABRANCH_STREAM": streams})
    assert clients.kinesis(node.api).list_streams()["StreamNames"] == names


def key_new_creates_a_private_file_and_only_adds_to_it(run, tmp_path):
    keys = tmp_path / "keys"
    assert run("key", "new", "--file", "keys", "--id", "a b").returncode == 2 and not keys.exists()
    first = run("key", "new", "--file", "keys").stdout.strip()
    before = keys.read_text()
    assert keys.stat().st_mode & 0o777 == 0o600 and f"key {first} enabled " in before
    for name in (["--id", first], ["--alias", "alias/aws/kinesis"], ["--alias", "alias/a\nkey"]):
        assert run("key", "new", "--file", "keys", *name).returncode == 2
    assert keys.read_text() == before
    with ThreadPoolExecutor(4) as pool:
        codes = pool.map(lambda _: run("key", "new", "--file", "keys", "--id", "second").returncode, range(4))
    assert sorted(codes) == [0, 2, 2, 2] and keys.read_text().startswith(before)
    (tmp_path / "other").write_text("not a key file")
    assert run("key", "new", "--file", "other").returncode == 1 and (tmp_path / "other").read_text() == "not a key file"


def new_keys_encrypt_streams_also_after_a_windows_editor_saved_the_file(run, member, tmp_path):
    keys = tmp_path / "keys"
    run("key", "new", "--file", "keys")
    keys.write_text(BOM + keys.read_text().rstrip(), newline="\r\n")
    assert run("key", "new", "--file", "keys", "--id", "second", "--alias", "alias/b").stdout == "second\n"
    client = clients.kinesis(member("server", **MINIMAL, ANABRANCH_SERVER_ENCRYPTION_KEY_FILE="keys").start().api)
    for number, key in enumerate(["alias/aws/kinesis", "second", "alias/b"]):
        client.create_stream(StreamName=f"s{number}", ShardCount=1)
        client.start_stream_encryption(StreamName=f"s{number}", EncryptionType="KMS", KeyId=key)
        assert client.put_record(StreamName=f"s{number}", PartitionKey="k", Data=b"x")["EncryptionType"] == "KMS"


def a_key_file_that_its_group_can_read_gets_no_warning(run, tmp_path):
    run("key", "new", "--file", "keys")
    for mode, warns in [(0o400, False), (0o440, False), (0o640, False), (0o660, True), (0o644, True)]:
        (tmp_path / "keys").chmod(mode)
        checked = run("config", "check", **MINIMAL, ANABRANCH_SERVER_ENCRYPTION_KEY_FILE="keys")
        assert (checked.returncode, "chmod 600" in checked.stderr) == (0, warns), oct(mode)


def _start_together(members):
    with ThreadPoolExecutor(len(members)) as pool:
        list(pool.map(Member.start, members))


def _peer_variables(number, peer):
    own = {"ANABRANCH_SERVER_DATA_DIR": f"data-{number}", "ANABRANCH_SERVER_CLUSTER_PEER_LISTEN": peer}
    return MINIMAL | own | {"ANABRANCH_SERVER_GROUPS": "1"}


def nodes_share_one_list_that_need_not_name_them_and_a_bom_in_a_secret_is_ignored(member):
    peers = [free_address() for _ in range(3)]
    shared = {"ANABRANCH_SERVER_CLUSTER_BOOTSTRAP": "", "ANABRANCH_SERVER_CLUSTER_NODES": ", ".join(peers[:2])}
    members = [
        member(
            "server",
            **_peer_variables(number, peer) | shared,
            ANABRANCH_SERVER_CLUSTER_ADVERTISE_PEER=peer,
            ANABRANCH_SECRET=BOM * (number % 2) + SECRET,
        )
        for number, peer in enumerate(peers)
    ]
    _start_together(members)
    assert members[0].id == 1 and sorted(each.id for each in members) == [1, 2, 3]
    assert len({each.status()["cluster"] for each in members}) == 1


def a_node_that_lost_its_disk_creates_no_second_cluster_while_members_call_it(run, member):
    peers = [free_address() for _ in range(3)]
    variables = [_peer_variables(number, peer) | {"ANABRANCH_SECRET": SECRET} for number, peer in enumerate(peers)]
    first = member("server", **variables[0])
    # Nodes that wait to join do not count as members.
    _start_together([first, *(member("server", "--join", peers[0], **own) for own in variables[1:])])
    keys = {"AWS_ACCESS_KEY_ID": clients.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY}
    assert run("health", "--wait", "--endpoint", first.api, **keys).returncode == 0
    old_cluster = first.status()["cluster"]
    first.kill()
    shutil.rmtree(first.data)
    refused = run("server", **variables[0])
    assert (refused.returncode, refused.stdout) == (1, "") and "To rejoin, start with --join" in refused.stderr
    assert member("server", "--join", peers[1], **variables[0]).start().status()["cluster"] == old_cluster


def the_manual_has_a_row_for_each_key_that_the_server_accepts(run, tmp_path):
    def keys(table):
        """The error for an unknown key lists a table's keys. Any other error means that this is no table."""
        (tmp_path / "node.toml").write_text(
            "[[credentials]]\nunknown = 1" if table == "credentials." else f"{table}unknown = 1"
        )
        error = run("config", "check", "--config", "node.toml").stderr
        _, _, expected = error.partition("unknown field `unknown`, expected ")
        return [key for name in re.findall(r"`(\w+)`", expected) for key in keys(f"{table}{name}.") or [table + name]]

    page = (ROOT / "docs/reference/configuration.md").read_text().split("\n## Keys\n")[1].split("\n## ")[0]
    rows = [name.removesuffix(".OPERATION") for name in re.findall(r"^\| `([\w.]+)` \|", page, re.MULTILINE)]
    assert sorted(rows) == sorted(keys(""))
