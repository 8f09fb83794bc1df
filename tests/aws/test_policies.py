"""Who may do what: policies of streams and consumers, and users with policies of their own."""

import json
import subprocess

import clients
import cluster as clusters
import node as nodes
import pytest
import reading
from botocore.exceptions import ClientError

ADMIN = ("ADMIN", "secret of the admin")
SHOP = ("SHOP", "secret of the shop")
AUDIT = ("AUDIT", "secret of the audit")


def _arn(client, stream):
    return client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamARN"]


def _refused(call, **request):
    """Code and message of a refusal."""
    with pytest.raises(ClientError) as refused:
        call(**request)
    error = refused.value.response["Error"]
    return error["Code"], error["Message"]


def _policy(effect, user, actions, arn):
    account = arn.split(":")[4]
    principal = {"AWS": f"arn:aws:iam::{account}:user/{user}"}
    statement = {"Sid": "a", "Effect": effect, "Principal": principal, "Action": actions, "Resource": arn}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def a_stream_keeps_out_whom_its_policy_names(node, client, stream, shard):
    arn = _arn(client, stream)
    reader = clients.kinesis(node.api, signs_with=("READER", "any"))
    client.put_record(StreamName=stream, PartitionKey="key", Data=b"seen")
    start = {"ShardId": shard, "ShardIteratorType": "TRIM_HORIZON"}
    iterator = reader.get_shard_iterator(StreamName=stream, **start)["ShardIterator"]
    assert [record["Data"] for record in reader.get_records(ShardIterator=iterator)["Records"]] == [b"seen"]

    policy = _policy("Deny", "READER", ["kinesis:GetRecords"], arn)
    client.put_resource_policy(ResourceARN=arn, Policy=policy)
    assert json.loads(client.get_resource_policy(ResourceARN=arn)["Policy"]) == json.loads(policy)
    refused = (
        f"User: arn:aws:iam::000000000000:user/READER is not authorized to perform: kinesis:GetRecords on resource: {arn} "
        "with an explicit deny in a resource-based policy"
    )
    assert _refused(reader.get_records, ShardIterator=iterator) == ("AccessDeniedException", refused)
    assert len(reading.shard_to_tip(client, stream, shard)) == 1
    reader.put_record(StreamName=stream, PartitionKey="key", Data=b"written")

    client.delete_resource_policy(ResourceARN=arn)
    assert client.get_resource_policy(ResourceARN=arn)["Policy"] == "{}"
    assert len(reader.get_records(ShardIterator=iterator)["Records"]) == 2
    absent = f"No resource policy found for resource ARN {arn}."
    assert _refused(client.delete_resource_policy, ResourceARN=arn) == ("ResourceNotFoundException", absent)


def a_consumer_has_a_policy_of_its_own(node, client, stream, shard):
    arn = _arn(client, stream)
    consumer = client.register_stream_consumer(StreamARN=arn, ConsumerName="audit")["Consumer"]["ConsumerARN"]
    reader = clients.kinesis(node.api, signs_with=("READER", "any"))
    client.put_resource_policy(ResourceARN=consumer, Policy=_policy("Deny", "READER", "kinesis:SubscribeToShard", consumer))
    start = {"ConsumerARN": consumer, "ShardId": shard, "StartingPosition": {"Type": "LATEST"}}
    code, message = _refused(reader.subscribe_to_shard, **start)
    assert code == "AccessDeniedException" and f"on resource: {consumer} with" in message
    client.subscribe_to_shard(**start)["EventStream"].close()
    client.deregister_stream_consumer(ConsumerARN=consumer)
    assert _refused(client.get_resource_policy, ResourceARN=consumer)[0] == "ResourceNotFoundException"


def what_is_no_policy_is_refused_in_the_words_of_the_service(client, stream):
    arn = _arn(client, stream)
    good = _policy("Allow", "a", "kinesis:PutRecord", arn)
    client.put_resource_policy(ResourceARN=arn, Policy=good)
    place = "Resource policy contains invalid statement at line 1, column 41: "
    for policy, message in [
        ("{not json", "This policy contains invalid Json"),
        ("{}", "Missing required field Version"),
        (good.replace("Allow", "MaybeAllow"), "Invalid effect: MaybeAllow"),
        (good.replace("kinesis:PutRecord", "kinesis:*"), place + "The resource policy cannot contain invalid actions: [kinesis:*]."),
        (good.replace("stream/", "stream/other-"), place + "The resource policy's resource must be the same as the resource ARN."),
    ]:
        refused = ("InvalidArgumentException", f"Policy validation error: {message}")
        assert _refused(client.put_resource_policy, ResourceARN=arn, Policy=policy) == refused
    assert json.loads(client.get_resource_policy(ResourceARN=arn)["Policy"]) == json.loads(good)
    absent = arn.replace(stream, "absent")
    assert _refused(client.get_resource_policy, ResourceARN=absent)[0] == "ResourceNotFoundException"


def a_policy_is_in_force_after_kill_nine_and_gone_with_its_stream(own_node, new_name):
    name = new_name()
    client = clients.kinesis(own_node.api)
    client.create_stream(StreamName=name, ShardCount=1)
    arn = _arn(client, name)
    client.put_resource_policy(ResourceARN=arn, Policy=_policy("Deny", "OTHER", "kinesis:PutRecord", arn))

    own_node.kill()
    own_node.restart()

    client, other = (clients.kinesis(own_node.api, signs_with=(key, "any")) for key in ("ANY", "OTHER"))
    record = {"StreamName": name, "PartitionKey": "key", "Data": b""}
    assert _refused(other.put_record, **record)[0] == "AccessDeniedException"
    client.delete_stream(StreamName=name)
    client.create_stream(StreamName=name, ShardCount=1)
    other.put_record(**record)


def every_node_keeps_out_whom_a_policy_names(start_cluster):
    cluster = start_cluster("--no-limits", "--stream", "guarded:1")
    members = cluster.running()
    client = clients.kinesis(members[0].api, attempts=5)
    arn = _arn(client, "guarded")
    client.put_resource_policy(ResourceARN=arn, Policy=_policy("Deny", "OTHER", "kinesis:PutRecord", arn))
    record = {"StreamName": "guarded", "PartitionKey": "key", "Data": b""}
    for member in members:
        other = clients.kinesis(member.api, signs_with=("OTHER", "any"))

        def is_refused(other=other):
            try:
                other.put_record(**record)
            except ClientError as refused:
                return refused.response["Error"]["Code"] == "AccessDeniedException"
            return False

        clusters.wait_until(is_refused, f"node {member.id} to see the policy")
        clients.kinesis(member.api, attempts=5).put_record(**record)


class _Server(nodes.Node):
    """`anabranch server` with an admin in its configuration and users in a file."""

    def __init__(self, folder):
        super().__init__(folder / "data")
        self.users = folder / "users.toml"
        self.config = folder / "node.toml"

    def write_users(self, *users, **policies):
        """Replaces the file in one step. A user is a name that is also the access key, a secret, and names of policies."""
        lines = []
        for (name, secret), names in users:
            key = f'{{ access_key = "{name}", secret_key = "{secret}" }}'
            lines += ["[[users]]", f'name = "{name.lower()}"', f"keys = [{key}]"]
            lines += [f"policies = {json.dumps(names)}"] if names is not None else ["operator = true"]
        lines += ["[policies]", *(f"{name} = '''{json.dumps(policy)}'''" for name, policy in policies.items())]
        written = self.users.with_suffix(".new")
        written.write_text("\n".join(lines))
        written.rename(self.users)

    def command(self):
        self.config.write_text(
            f"""
data_dir = {json.dumps(str(self.data_dir))}
listen = "127.0.0.1:0"
limits = "off"
groups = 1
users_file = {json.dumps(str(self.users))}
credentials = [{{ access_key = "{ADMIN[0]}", secret_key = "{ADMIN[1]}" }}]
"""
        )
        return [nodes.binary(), "server", "--bootstrap", "--config", str(self.config)]

    def client(self, signs_with):
        return clients.kinesis(self.api, signs_with=signs_with)

    def metric(self, name):
        """The value of a metric without labels."""
        page = clients.send(self.api, "GET", None, {}, "/metrics").body.decode()
        return next(float(line.split()[1]) for line in page.splitlines() if line.startswith(f"{name} "))


def _statement(effect, action, resource="*"):
    return {"Version": "2012-10-17", "Statement": {"Effect": effect, "Action": action, "Resource": resource}}


WRITE = _statement("Allow", ["kinesis:PutRecord", "kinesis:Describe*"], "arn:aws:kinesis:*:*:stream/orders")


@pytest.fixture
def server(tmp_path):
    server = _Server(tmp_path)
    server.write_users((SHOP, ["write"]), (AUDIT, []), write=WRITE)
    server.start()
    server.client(ADMIN).create_stream(StreamName="orders", ShardCount=1)
    yield server
    server.end()


def _wait(condition):
    clusters.wait_until(condition, "the node to follow its users file")


def _may_put(server, signs_with):
    try:
        server.client(signs_with).put_record(StreamName="orders", PartitionKey="key", Data=b"")
    except ClientError as refused:
        assert refused.response["Error"]["Code"] in ("AccessDeniedException", "UnrecognizedClientException")
        return False
    return True


def users_may_do_what_policies_allow(server):
    admin, shop, audit = (server.client(signs_with) for signs_with in (ADMIN, SHOP, AUDIT))
    shop.put_record(StreamName="orders", PartitionKey="key", Data=b"bought")
    arn = _arn(shop, "orders")
    code, message = _refused(shop.list_streams)
    assert code == "AccessDeniedException"
    assert message == (
        "User: arn:aws:iam::000000000000:user/shop is not authorized to perform: kinesis:ListStreams on resource: * because no "
        "identity-based policy allows the kinesis:ListStreams action"
    )
    assert _refused(shop.create_stream, StreamName="other", ShardCount=1)[0] == "AccessDeniedException"
    assert _refused(audit.describe_stream_summary, StreamName="orders")[0] == "AccessDeniedException"
    admin.put_resource_policy(ResourceARN=arn, Policy=_policy("Allow", "audit", "kinesis:DescribeStreamSummary", arn))
    assert _arn(audit, "orders") == arn
    assert _refused(server.client(("SHOP", "a guess")).list_streams)[0] == "InvalidSignatureException"


def a_changed_users_file_is_followed_and_a_broken_one_changes_nothing(server):
    assert (_may_put(server, SHOP), _may_put(server, AUDIT)) == (True, False)
    deny = _statement("Deny", "kinesis:Put*")
    server.write_users((SHOP, ["write", "none"]), (AUDIT, None), write=WRITE, none=deny)
    _wait(lambda: _may_put(server, AUDIT))
    assert not _may_put(server, SHOP)

    server.write_users((SHOP, ["write"]), write=_statement("Permit", "kinesis:Put*"))
    _wait(lambda: server.metric("anabranch_users_file_refused") == 1)
    assert (_may_put(server, SHOP), _may_put(server, AUDIT)) == (False, True)

    server.write_users((SHOP, ["write"]), write=WRITE)
    _wait(lambda: _may_put(server, SHOP))
    assert not _may_put(server, AUDIT), "it is nobody any more"
    assert server.metric("anabranch_users_file_refused") == 0


def users_with_policies_are_no_operators(server):
    server.write_users((SHOP, ["write"]), (AUDIT, None), write=WRITE)
    _wait(lambda: _may_put(server, AUDIT))
    for (key, secret), code in [(ADMIN, 0), (AUDIT, 0), (SHOP, 1)]:
        environment = nodes.clean_environment() | {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret}
        command = [nodes.binary(), "node", "ls", "--endpoint", server.api]
        done = subprocess.run(command, capture_output=True, text=True, env=environment, timeout=60)
        assert done.returncode == code, done
        assert code == 0 or "Admin routes need a key with full access" in done.stderr


def a_server_does_not_start_with_a_broken_users_file(tmp_path):
    server = _Server(tmp_path)
    server.write_users((SHOP, ["absent"]))
    with pytest.raises(AssertionError, match="ended with 2"):
        server.start()
    assert not server.data_dir.exists()
