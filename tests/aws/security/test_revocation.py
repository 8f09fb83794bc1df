"""Every call that streams or waits ends once its caller has lost the right to it."""

import itertools
import queue
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from botocore.exceptions import ClientError
from iam_roles import ADMIN, ALICE, BOB, IAM, allow, assume, outcome, policy, toml, users_file, wait
from teams import GRPC_METHODS, Server, operations

STREAM = {"name": "app-1"}
SHARD = "shardId-000000000000"
REVOKED = "security token included in the request is invalid"
DENIED = "explicit deny"


def _users():
    users = users_file()
    users["policies"]["app"] = policy(allow("kinesis:*", Resource="*"))
    users["users"][0]["policies"] = ["app"]
    return users


def _open_calls():
    """The API and the name of every call that stays open."""
    waiting = {name for name, method in GRPC_METHODS.items() if "wait" in method.input_type.fields_by_name}
    streaming = {name for name, method in GRPC_METHODS.items() if method.client_streaming or method.server_streaming}
    in_table = {name for name, (_, output) in operations().items() if "dyn " in output or name in waiting}
    return {("grpc", name) for name in waiting | streaming} | {("aws", name) for name in in_table}


def _open_all(server, keys, pool, requests):
    """Opens the calls on an idle stream. Returns their futures, and the ARNs of the stream and its consumers."""
    admin, client = server.kinesis(), server.kinesis(keys)
    admin.create_stream(StreamName="app-1", StreamModeDetails={"StreamMode": "ON_DEMAND"})
    arn = admin.describe_stream_summary(StreamName="app-1")["StreamDescriptionSummary"]["StreamARN"]
    one, two = (
        admin.register_stream_consumer(StreamARN=arn, ConsumerName=name)["Consumer"]["ConsumerARN"] for name in "ab"
    )
    jobs = admin.create_queue(QueueName="jobs", StreamConfigurationList=[{"StreamARN": arn}])["QueueDescription"][
        "QueueARN"
    ]
    calls = {}
    for name, receive in [
        ("ReceiveQueueRecords", client.receive_queue_records),
        ("ReceiveDeadLetterQueueRecords", client.receive_dead_letter_queue_records),
    ]:
        calls["aws", name] = pool.submit(receive, QueueARN=jobs, WaitTimeSeconds=20)
        calls["grpc", name] = server.grpc(name, keys, queue_arn=jobs, wait={"seconds": 20})
    start = {"shard_id": SHARD, "position": {"latest": {}}}
    produced = itertools.chain([{"open": {"stream": STREAM}}], iter(requests.get, None))
    subscribed = client.subscribe_to_shard(ConsumerARN=one, ShardId=SHARD, StartingPosition={"Type": "LATEST"})
    streams = {
        ("aws", "SubscribeToShard"): iter(subscribed["EventStream"]),
        ("grpc", "SubscribeToShard"): server.grpc("SubscribeToShard", keys, consumer_arn=two, **start),
        ("grpc", "Follow"): server.grpc("Follow", keys, stream=STREAM, **start),
        ("grpc", "Produce"): server.grpc("Produce", keys, produced),
        ("grpc", "Consume"): server.grpc(
            "Consume", keys, group={"stream": STREAM, "name": "g"}, start={"latest": True}
        ),
    }
    for name, stream in streams.items():
        next(stream)
        calls[name] = pool.submit(list, stream)
    return calls, [arn, one, two]


def _revoke(server, change, arns):
    users = _users()
    if change == "secret":
        users["users"][0]["keys"][0]["secret_key"] = "another"
    elif change == "user":
        del users["users"][0]
    elif change == "role":
        del users["roles"][0]
    elif change == "session key":
        users["session_keys"] = ["n" * 32]
    elif change == "identity policy":
        users["policies"]["app"] = policy(allow("*", Resource="*", Effect="Deny"))
    else:
        for arn in arns:
            actions = (
                ["kinesis:SubscribeToShard"] if "/consumer/" in arn else ["kinesis:GetRecords", "kinesis:PutRecords"]
            )
            deny = allow(actions, Resource=arn, Effect="Deny", Principal={"AWS": f"{IAM}:user/alice"})
            server.kinesis().put_resource_policy(ResourceARN=arn, Policy=policy(deny))
    server.users.write_text(toml(users))


@pytest.mark.parametrize(
    ("caller", "change", "error"),
    [
        ("user", "secret", REVOKED),
        ("user", "user", REVOKED),
        ("user", "identity policy", DENIED),
        ("user", "resource policy", DENIED),
        ("session", "secret", REVOKED),
        ("session", "role", REVOKED),
        ("session", "session key", REVOKED),
    ],
)
def every_open_call_ends_with_its_right(tmp_path, caller, change, error):
    requests = queue.Queue()
    with ThreadPoolExecutor(16) as pool, Server(tmp_path, _users()) as server:
        calls, arns = _open_all(server, ALICE if caller == "user" else assume(server.api, "app"), pool, requests)
        assert calls.keys() == _open_calls(), "open each new call in _open_all"
        assert {name: call.exception() for name, call in calls.items() if call.done()} == {}
        bystander = server.grpc("Follow", ADMIN, stream=STREAM, shard_id=SHARD, position={"latest": {}})
        next(bystander)
        _revoke(server, change, arns)
        for name, call in calls.items():
            # Shorter than the waits of the calls themselves.
            ended = call.exception(timeout=10)
            assert isinstance(ended, (grpc.RpcError, ClientError)) and error in str(ended), (name, ended)
        server.kinesis().put_record(StreamName="app-1", PartitionKey="k", ExplicitHashKey="0", Data=b"later")
        assert b"later" in next(bystander)
        requests.put(None)


def sessions_end_with_the_key_that_created_them_and_with_no_other(tmp_path):
    users = _users()
    users["users"][0]["keys"].append({"access_key": "second", "secret_key": "second"})
    with Server(tmp_path, users) as server:
        direct = assume(server.api, "app")
        chained = assume(server.api, "empty", direct)
        others = [assume(server.api, "app", ("second", "second", None)), assume(server.api, "empty", BOB)]
        del users["users"][0]["keys"][0]
        users["session_keys"].insert(0, "n" * 32)
        server.users.write_text(toml(users))
        wait(lambda: outcome(server.kinesis(ALICE).list_streams) != "ok")
        outcomes = [outcome(server.kinesis(keys).list_streams) for keys in [direct, chained, *others]]
        assert outcomes == ["UnrecognizedClientException"] * 2 + ["ok", "AccessDeniedException"]
