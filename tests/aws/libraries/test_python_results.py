"""The futures and the batches of the Python producer, against a server whose responses the test chooses."""

import asyncio
import queue
import random
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent import futures
from typing import Any

import grpc
import pytest
from clients import CALL_SECONDS_MAX
from python_library import library

pb = library.v1.records_pb2
THROTTLED = "ProvisionedThroughputExceededException"


def _entries(batch: Any) -> list[tuple[int, str, bytes]]:
    """The number, key and data of each record. Packed ones must be short."""
    entries = [(record.number, record.entry.partition_key, record.entry.data) for record in batch.records]
    rest = batch.packed_records
    while rest:
        key, rest = rest[2 : 2 + rest[1]], rest[2 + rest[1] :]
        data, rest = rest[1 : 1 + rest[0]], rest[1 + rest[0] :]
        entries.append((batch.first_number + len(entries), key.decode(), data))
    return entries


class Server:
    """Has a shard for each key. `choose` returns the error code of a record, or `None` to store it."""

    def __init__(self) -> None:
        self.choose: Callable[[str, bytes], str | None] = lambda _key, _data: None
        self.order: Callable[[list[Any]], list[Any]] = list
        self.batches: queue.SimpleQueue[list[bytes]] = queue.SimpleQueue()
        self.may_respond = threading.Event()
        self.may_respond.set()
        # The data and the result for each number, in the order of storing.
        self.stored: dict[int, tuple[bytes, tuple[str, str]]] = {}
        self._counters: Counter[str] = Counter()
        self.client = None

    def next_batch(self) -> list[bytes]:
        return self.batches.get(timeout=CALL_SECONDS_MAX)

    def produce(self, requests: Iterator[Any], context: grpc.ServicerContext) -> Iterator[Any]:
        assert next(requests).open.packed
        yield pb.ProduceResponse(packed=True)
        blocked: dict[str, int] = {}
        for request in requests:
            entries = _entries(request.batch)
            self.batches.put([data for _, _, data in entries])
            self.may_respond.wait()
            for shard in {key: None for _, key, _ in entries}:
                yield self._respond([entry for entry in entries if entry[1] == shard], blocked, context)
            credits = {"records": len(entries), "bytes": sum(len(key) + len(data) for _, key, data in entries)}
            yield pb.ProduceResponse(finished_batches=[request.batch.batch], credits=credits)

    def _respond(self, entries: list[Any], blocked: dict[str, int], context: grpc.ServicerContext) -> Any:
        response = pb.ProduceResponse()
        for number, key, data in self.order(entries):
            if key in blocked:
                response.failed.add(number=number, error={"code": "BlockedByEarlierFailure"}, blocked_by=blocked[key])
            elif (code := self.choose(key, data)) == "UNAVAILABLE":
                context.abort(grpc.StatusCode.UNAVAILABLE, "the node stops")
            elif code:
                blocked[key] = number
                response.failed.add(number=number, error={"code": code})
            else:
                if number not in self.stored:
                    self._counters[key] += 1
                    self.stored[number] = (data, (key, str(self._counters[key] << 80)))
                if not response.stored_ranges:
                    response.stored_ranges.add(shard_id=key, first_sequence_number=self.stored[number][1][1])
                response.stored_ranges[0].numbers.append(number)
        return response


@pytest.fixture
def server() -> Iterator[Server]:
    server = Server()
    method = grpc.stream_stream_rpc_method_handler(
        server.produce, pb.ProduceRequest.FromString, pb.ProduceResponse.SerializeToString
    )
    with futures.ThreadPoolExecutor(4) as pool:
        listener = grpc.server(
            pool, [grpc.method_handlers_generic_handler("anabranch.v1.Records", {"Produce": method})]
        )
        server.client = library.Client(f"127.0.0.1:{listener.add_insecure_port('127.0.0.1:0')}")
        listener.start()
        yield server
        server.may_respond.set()
        listener.stop(None).wait()


WAITS = {
    "result": lambda future: future.result(CALL_SECONDS_MAX),
    "exception": lambda future: future.exception(CALL_SECONDS_MAX),
    "wait": lambda future: futures.wait([future], CALL_SECONDS_MAX),
    "as_completed": lambda future: next(futures.as_completed([future], CALL_SECONDS_MAX)),
}


@pytest.mark.parametrize("wait", WAITS)
def a_wait_ends_the_linger_and_a_callback_or_a_look_does_not(server: Server, wait: str) -> None:
    with library.Producer("orders", client=server.client, linger=3600) as producer:
        first = producer.put("key", b"first")
        first.add_done_callback(lambda _: None)
        with pytest.raises(TimeoutError):
            first.result(0)
        assert not first.done() and "pending" in repr(first)
        assert not producer._outbox.newest.is_awaited

        WAITS[wait](second := producer.put("key", b"second"))
        assert second.done()
        assert server.next_batch() == [b"first", b"second"]


def the_records_of_waiting_threads_share_a_batch_while_an_earlier_one_is_in_flight(server: Server) -> None:
    server.may_respond.clear()
    with library.Producer("orders", client=server.client, linger=3600) as producer:
        for number in range(5):
            last = producer.put("key", b"%d" % number)
            with pytest.raises(TimeoutError):
                last.result(0.01)
            if number == 0:
                assert server.next_batch() == [b"0"]
        server.may_respond.set()
        assert server.next_batch() == [b"1", b"2", b"3", b"4"]


@pytest.mark.parametrize("is_done", [False, True])
def results_work_with_the_functions_for_futures(
    server: Server, is_done: bool, caplog: pytest.LogCaptureFixture
) -> None:
    async def gather() -> list[object]:
        return await asyncio.gather(*map(asyncio.wrap_future, [good, bad]), return_exceptions=True)

    server.choose = lambda key, _: "ValidationException" if key == "bad" else None
    with pytest.raises(library.Error), library.Producer("orders", client=server.client) as producer:
        good, bad = producer.put("good", b""), producer.put("bad", b"")
        if is_done:
            bad.exception(CALL_SECONDS_MAX)
        calls = []
        good.add_done_callback(lambda _: 1 / 0)
        good.add_done_callback(calls.append)
        assert asyncio.run(gather()) == [("good", str(1 << 80)), bad.exception(0)]
    assert calls == [good] and "ZeroDivisionError" in caplog.text
    assert futures.wait([good, bad], 0, futures.FIRST_EXCEPTION).done == {good, bad}
    assert set(futures.as_completed([good, bad], 0)) == {good, bad}
    assert not (good.cancel() or good.cancelled() or good.running())
    assert "returned Stored" in repr(good) and "raised Error" in repr(bad)


def a_result_follows_its_place_in_a_range_whose_numbers_do_not_ascend(server: Server) -> None:
    server.order = lambda entries: random.Random(0).sample(entries, len(entries))
    with library.Producer("orders", client=server.client, linger=3600) as producer:
        results = {data: producer.put("key", data) for data in (b"%d" % number for number in range(50))}
    assert {data: result.result(0) for data, result in results.items()} == dict(server.stored.values())


def a_record_that_is_retried_holds_neither_the_results_nor_the_memory_of_its_batch(server: Server) -> None:
    server.choose = lambda key, _: THROTTLED if key == "slow" else None
    with library.Producer("orders", client=server.client, linger=3600, buffer_bytes=100_000) as producer:
        slow = []
        for _ in range(3):
            slow.append(producer.put("slow", b"", timeout=CALL_SECONDS_MAX))
            others = [producer.put("key", bytes(100), timeout=CALL_SECONDS_MAX) for _ in range(40)]
            assert not futures.wait(others, CALL_SECONDS_MAX).not_done
        assert not any(result.done() for result in slow)
        server.choose = lambda _key, _data: None
    assert [result.result(0).sequence_number for result in slow] == [str(number << 80) for number in (1, 2, 3)]


@pytest.mark.parametrize("seed", range(4))
def each_record_gets_its_own_result_in_order_through_failures_and_resends(server: Server, seed: int) -> None:
    rng = random.Random(seed)
    sent = [(f"key-{rng.randrange(5)}", b"%d" % number) for number in range(4000)]
    codes = [THROTTLED, "InternalFailure", "UNAVAILABLE", "ValidationException"]
    faults = {data: code for (_, data), code in zip(rng.sample(sent, len(codes)), codes, strict=True)}
    [invalid] = [data for data in faults if faults[data] == "ValidationException"]
    server.choose = lambda _, data: faults[data] if data == invalid else faults.pop(data, None)

    results = []
    calls: list[object] = []
    producer = library.Producer("orders", client=server.client, linger=rng.choice([0, 3600]), buffer_bytes=5 << 20)
    with pytest.raises(library.Error, match="ValidationException"), producer:
        for key, data in sent:
            results.append(producer.put(key, data, explicit_hash_key=1 if rng.random() < 0.0005 else None))
            if len(results) % 3 == 0:
                results[-1].add_done_callback(calls.append)

    stored = dict(server.stored.values())
    assert {data: result.result(0) for (_, data), result in zip(sent, results) if not result.exception(0)} == stored
    assert len(stored) == len(sent) - 1 and invalid not in stored
    assert sorted(stored, key=lambda data: stored[data][0]) == [
        data for _, data in sorted(sent, key=lambda record: record[0]) if data != invalid
    ]
    assert Counter(calls) == Counter(results[2::3])
    assert producer._outbox.bytes == 0
