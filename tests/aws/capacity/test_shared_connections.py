"""One team cannot take all connections of a node, or all of a call rate."""

import contextlib
import itertools

import clients
from cluster import wait_until
from iam_roles import allow, outcome
from policy_users import keys, users_with
from teams import Server

EVERYTHING = [allow("kinesis:*", Resource="*")]
USERS = users_with(noisy=EVERYTHING, quiet=EVERYTHING)
# With this open file limit, a node allows 128 connections.
OPEN_FILES = 1_024
LEAKED = 140


class SmallServer(Server):
    def command(self):
        return ["sh", "-c", f'ulimit -n {OPEN_FILES} && exec "$@"', "sh", *super().command()]


def leaked_connections_yield_to_another_team_and_to_probes_and_the_log_names_their_user(tmp_path, monkeypatch):
    monkeypatch.setattr(clients, "ACCESS_KEY", "noisy")
    monkeypatch.setattr(clients, "SECRET_KEY", "noisy")
    with SmallServer(tmp_path, USERS) as server, contextlib.ExitStack() as leaked:
        for _ in range(LEAKED):
            connection = leaked.enter_context(contextlib.closing(clients.Kept(server.api, clients.CALL_SECONDS_MAX)))
            assert (
                connection.call("ListShards", {"StreamName": "absent"}).json()["__type"].endswith("NotFoundException")
            )

        assert clients.send(server.api, "GET", None, {}, "/health/live").status == 200
        assert outcome(server.kinesis(keys("quiet")).list_streams) == "ok"

        def is_named():
            return any("connections" in line and "noisy" in line for line in server.log.read_text().splitlines())

        wait_until(is_named, "the log to name the user")


def a_user_that_has_used_up_a_call_rate_leaves_calls_to_another(tmp_path):
    with Server(tmp_path, USERS, call_limits="aws") as server:
        noisy, quiet = server.kinesis(keys("noisy")), server.kinesis(keys("quiet"))
        outcomes = (outcome(noisy.describe_limits) for _ in range(100))
        assert 1 <= len(list(itertools.takewhile("ok".__eq__, outcomes))) < 100
        assert outcome(quiet.describe_limits) == "ok"
