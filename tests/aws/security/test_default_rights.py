"""Nothing gets rights that its operator has not given: no user without policies, and no key from the manual."""

from pathlib import Path

import pytest
import servers
from cluster import wait_until
from data_commands import Commands
from upgrading import cluster_level, configure, operator, run_older_build, wait_for_upgrade

USER = '[[users]]\nname = "shop"\nkeys = [{ access_key = "SHOP", secret_key = "its-secret" }]\n'


def _server(cluster, users, cluster_keys=""):
    [member] = configure(cluster, 1, cluster_keys)
    (cluster.directory / "users.toml").write_text(users)
    file = Path(member.start_command[-1])
    file.write_text(f'users_file = "{cluster.directory / "users.toml"}"\n{file.read_text()}')
    return member


def _rights(member, key="SHOP", secret="its-secret"):
    commands = Commands(member.api, AWS_ACCESS_KEY_ID=key, AWS_SECRET_ACCESS_KEY=secret)
    return {noun for noun in ("stream", "node") if commands.run(noun, "ls").returncode == 0}


def only_the_key_operator_gives_a_user_all_rights(make_cluster):
    cluster = make_cluster(groups=1)
    member = _server(cluster, USER)
    servers.start(cluster, [member])
    assert _rights(member) == set()
    assert "the user shop has no policies" in Path(member.log.name).read_text()
    (cluster.directory / "users.toml").write_text(USER + "operator = true")
    wait_until(lambda: _rights(member) == {"stream", "node"}, "the operator's rights")


@pytest.mark.parametrize("wait", ["", "upgrade_wait_seconds = 0"], ids=["a day", "no wait"])
def an_upgrade_waits_for_a_user_that_would_lose_its_rights(make_cluster, wait):
    cluster = make_cluster(groups=1)
    member = _server(cluster, USER, wait)
    run_older_build(cluster, member, 29)
    servers.start(cluster, [member])
    wait_until(lambda: wait_for_upgrade(member)["obstacles"], "the obstacle")
    assert _rights(member) == {"stream", "node"}
    assert "the user shop has no policies" in operator(member).error("upgrade", "finish")
    for command in ("health", "status"):
        assert b"the user shop has no policies" in operator(member).output(command)
    assert cluster_level(member) == 29

    (cluster.directory / "users.toml").write_text(USER + "operator = true")
    if not wait:
        wait_until(lambda: "users.operator" in str(wait_for_upgrade(member, obstacles=[])), "the advice for a rollback")
        operator(member).output("upgrade", "finish")
    wait_until(lambda: cluster_level(member) > 29, "the finish")
    assert _rights(member) == {"stream", "node"}


def a_secret_from_the_manual_opens_nothing_and_its_key_is_named(make_cluster):
    cluster = make_cluster(groups=1)
    keys = {"A": "replace-this-one-too", "B": "SECRET", "C": "any"}
    listed = ", ".join(f'{{ access_key = "{key}", secret_key = "{secret}" }}' for key, secret in keys.items())
    own = '[[credentials]]\naccess_key = "D"\nsecret_key = "replace-this-secret"\n'
    member = _server(cluster, f'[[users]]\nname = "admin"\noperator = true\nkeys = [{listed}]\n', own)
    servers.start(cluster, [member])
    for key, secret in (keys | {"D": "replace-this-secret"}).items():
        is_named = f"the access key {key} is disabled" in Path(member.log.name).read_text()
        assert (_rights(member, key, secret), is_named) == (({"stream", "node"}, False) if key == "C" else (set(), True))
