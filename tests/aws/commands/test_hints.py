"""Most hints depend on the wording of a message, so each is provoked on a real node."""

import iam_roles
import policy_users
from data_commands import Commands


def _hint(commands, *arguments):
    return commands.error(*arguments).partition("\nhint: ")[2]


def a_missing_resource_gets_the_hint_of_its_kind(node, stream):
    commands = Commands(node.api)
    assert "stream ls" in _hint(commands, "stream", "describe", "missing")
    assert "consumer ls" in _hint(commands, "consumer", "describe", stream, "missing")
    assert "list-tables" in _hint(commands, "consumer", "describe", stream, "missing", "--kcl")
    assert "stream describe" in _hint(commands, "stream", "create", stream)


def a_rejected_caller_gets_the_hint_of_its_cause(tmp_path):
    users = policy_users.users_with(lister=[iam_roles.allow("kinesis:ListStreams", Resource="*")])
    with iam_roles.Server(tmp_path, users) as server:

        def hint(endpoint, secret):
            commands = Commands(endpoint, AWS_ACCESS_KEY_ID="lister", AWS_SECRET_ACCESS_KEY=secret)
            return _hint(commands, "stream", "create", "orders")

        assert "whose policies allow" in hint(server.api, "lister")
        assert "AWS_SECRET_ACCESS_KEY" in hint(server.api, "outdated")
        assert "--ca-file" in hint(server.tls, "lister")
