"""`cargo xtask bench consumers`: how fast coordination and group reads are. It prints figures and judges none.

docs/benchmarks/README.md#consumer-groups-and-tables describes the method.
"""

import asyncio
import json
import statistics
import time
import urllib.parse

import boto3
import clients
import grpc
import pytest
from data_commands import Commands
from grpc_stubs import consumer_groups, pb, rpc

ROUNDS = 5
LEASE_SECONDS = 10
WRITES_PER_SECOND, WRITE_SECONDS, WRITERS, ITEMS = 3_000, 10, 100, 10_000


class _Worker:
    """Hands leases over at once. It stores no checkpoint, so each new owner receives the record of its shard."""

    def __init__(self, api, stream, group, changed):
        self.channel = grpc.aio.insecure_channel(api.removeprefix("http://"), [("grpc.use_local_subchannel_pool", 1)])
        self.stub, self.changed = rpc.ConsumerGroupsStub(self.channel), changed
        self.leases, self.batches, self.renewed_at = set(), 0, None
        self.task = asyncio.create_task(self._run(pb.GroupRef(stream={"name": stream}, name=group)))

    async def _run(self, group):
        async with asyncio.TaskGroup() as calls:
            async for event in self.stub.Consume(pb.ConsumeRequest(group=group)):
                match event.WhichOneof("event"):
                    case "heartbeat":
                        await self.stub.Renew(pb.RenewRequest(worker=event.heartbeat.worker))
                        self.renewed_at = time.monotonic()
                    case "granted":
                        self.leases.add(event.granted.lease.shard_id)
                    case "records":
                        self.batches += 1
                    case "revoked":
                        self.leases.remove(event.revoked.shard_id)
                        calls.create_task(self._hand_over(event.revoked))
                self.changed.set()

    async def _hand_over(self, lease):
        await self.stub.Checkpoint(pb.CheckpointRequest(lease=lease, release=pb.RELEASE_HAND_OVER))

    async def crash(self):
        self.task.cancel()
        await self.channel.close()


class _Group:
    def __init__(self, apis, stream, name):
        self.apis, self.stream, self.name = apis, stream, name
        self.workers, self.changed = [], asyncio.Event()

    def add(self):
        self.workers.append(
            _Worker(self.apis[len(self.workers) % len(self.apis)], self.stream, self.name, self.changed)
        )
        return self.workers[-1]

    async def seconds_until(self, condition):
        started = time.monotonic()
        async with asyncio.timeout(120):
            while not condition():
                await self.changed.wait()
                self.changed.clear()
        return time.monotonic() - started

    async def end(self):
        for worker in self.workers:
            await worker.crash()


async def _join_hand_over_and_crash(apis, name):
    group = _Group(apis, "pair", name)
    first = group.add()
    joined = await group.seconds_until(lambda: first.batches)
    await group.seconds_until(lambda: first.batches == 2)
    second = group.add()
    handed_over = await group.seconds_until(lambda: second.batches)
    # The worst moment for a crash is right after a renewal.
    renewed_at = second.renewed_at
    await group.seconds_until(lambda: second.renewed_at != renewed_at)
    await second.crash()
    taken_over = await group.seconds_until(lambda: first.batches == 3)
    await group.end()
    return joined, handed_over, taken_over


async def _balance(apis, name):
    group = _Group(apis, "wide", name)
    workers = [group.add() for _ in range(50)]
    seconds = await group.seconds_until(lambda: all(len(worker.leases) == 20 for worker in workers))
    await group.end()
    return seconds


async def _write(api, writer, started, latencies):
    """Renews leases as KCL does, on a fixed schedule. A latency counts from the time at which the write was due."""
    address = urllib.parse.urlsplit(api)
    reader, connection = await asyncio.open_connection(address.hostname, address.port)
    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": "DynamoDB_20120810.UpdateItem"}
    headers = {"Host": address.netloc} | dict(clients.signed_headers(api, b"", headers, service="dynamodb"))
    head = "POST / HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    for nth in range(writer, WRITES_PER_SECOND * WRITE_SECONDS, WRITERS):
        counter, item = divmod(nth, ITEMS)
        update = {
            "TableName": "leases",
            "Key": {"leaseKey": {"S": f"shard-{item}"}},
            "Expected": {"leaseCounter": {"Value": {"N": str(counter)}} if counter else {"Exists": False}},
            "AttributeUpdates": {
                "leaseCounter": {"Value": {"N": str(counter + 1)}},
                "leaseOwner": {"Value": {"S": "w"}},
            },
        }
        body, due = json.dumps(update), started + nth / WRITES_PER_SECOND
        await asyncio.sleep(due - time.monotonic())
        connection.write(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
        response = await reader.readuntil(b"\r\n\r\n")
        content = await reader.readexactly(int(response.lower().split(b"content-length:")[1].split()[0]))
        assert response.startswith(b"HTTP/1.1 200"), content
        latencies.append(time.monotonic() - due)
    connection.close()


async def _measure(apis):
    def report(what, seconds):
        print(f"{what}: median {statistics.median(seconds):.3f} s, worst {max(seconds):.3f} s", flush=True)

    rounds = [await _join_hand_over_and_crash(apis, f"group-{nth}") for nth in range(ROUNDS + 1)]
    print(f"\nfirst join in the cluster: {rounds[0][0]:.3f} s")
    names = ["join to first record", "cooperative handover", f"takeover after a crash (lease time {LEASE_SECONDS} s)"]
    for what, seconds in zip(names, zip(*rounds[1:], strict=True), strict=True):
        report(what, seconds)

    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    boto3.client("dynamodb", endpoint_url=apis[0], region_name=clients.REGION, **keys).create_table(
        TableName="leases",
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    started, latencies = time.monotonic() + 0.5, []
    await asyncio.gather(*(_write(apis[writer % len(apis)], writer, started, latencies) for writer in range(WRITERS)))
    rate, percentiles = len(latencies) / (time.monotonic() - started), statistics.quantiles(latencies, n=100)
    print(
        f"conditional writes: {rate:.0f} a second, p50 {percentiles[49] * 1e3:.1f} ms, p99 {percentiles[98] * 1e3:.1f} ms"
    )

    report("1,000 shards balanced over 50 workers", [await _balance(apis, f"group-{nth}") for nth in range(ROUNDS)])


def coordination_on_three_nodes(start_cluster):
    cluster = start_cluster("--stream", "pair:2", "--stream", "wide:1000")
    apis = cluster.apis()
    for hash_key in [0, 2**127]:
        clients.kinesis(apis[0]).put_record(
            StreamName="pair", PartitionKey="k", ExplicitHashKey=str(hash_key), Data=b"x"
        )
    asyncio.run(_measure(apis))


def _replay_seconds(api, count, max_records):
    """From the first grant to the last record, with a checkpoint after each batch."""
    stub = consumer_groups(api)
    group = {"stream": {"name": "backlog"}, "name": "replay"}
    events = stub.Consume(pb.ConsumeRequest(group=group, max_records=max_records))
    next(event for event in events if event.HasField("granted"))
    started = time.monotonic()
    while count:
        batch = next(event.records for event in events if event.HasField("records"))
        count -= len([record.data for record in batch.records])
        position = {"sequence_number": batch.records[-1].sequence_number}
        stub.Checkpoint(pb.CheckpointRequest(lease=batch.lease, position=position))
    seconds = time.monotonic() - started
    events.cancel()
    stub.DeleteConsumerGroup(pb.DeleteConsumerGroupRequest(group=group))
    return seconds


@pytest.mark.parametrize("shards", [1, 16])
def a_fast_reader_with_small_first_batches(start_node, shards):
    count = 300_000
    api = start_node("--no-limits", f"--stream=backlog:{shards}").api
    Commands(api).output("put", "backlog", stdin=(b"x" * 1000 + b"\n") * count)
    ratios = [_replay_seconds(api, count, 10_000) / _replay_seconds(api, count, 0) for _ in range(2 * ROUNDS)]
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
    print(f"\n{shards} shards: {statistics.median(ratios):.2f} of the rate with whole batches ({spread})")
