"""One Produce call. After a failed record it only collects results, and the next call resends the rest in order."""

import math
import operator
import threading
from bisect import bisect
from collections import deque
from collections.abc import Iterable, Iterator

import grpc

from . import _gevent
from ._batch import BATCH_BYTES, Batch, Retry
from ._clock import now
from ._errors import Error
from ._link import Link
from ._outbox import RESEND_SECONDS_MAX, Outbox
from ._packed import pack
from ._timers import BYTES_PER_SECOND_MIN, LATE_SECONDS, PATIENT_SECONDS, Patience
from .v1 import records_pb2 as pb
from .v1.records_pb2_grpc import RecordsStub

# How long the server retries a record. After a failure, the other shards wait for up to this time.
RECORD_SECONDS = 5
# On a fast link, a request joins the waiting batches that the link has carried in this time.
_REQUEST_SECONDS = 0.1
_REQUEST_BYTES_MAX = 1 << 20
_REQUEST_RECORDS_MAX = 4000
_FIRST_CREDITS = pb.ProduceCredits(records=10_000, bytes=4 << 20)
# A short call reaches added nodes, and ends before a proxy finds it idle.
_SENDING_SECONDS = 15
_THROTTLED = {"ProvisionedThroughputExceededException", "KMSThrottlingException"}
_RETRIED = _THROTTLED | {"InternalFailure", "ServiceUnavailable"}
_FIRST = operator.attrgetter("first")


class ProduceCall:
    def __init__(self, outbox: Outbox, opening: pb.ProduceOpen, linger: float, patience: Patience) -> None:
        self._outbox = outbox
        self._opening = opening
        self._linger = linger
        self._started_at = now()
        self._confirmed_bytes = 0
        self._sends_until = now() + _SENDING_SECONDS
        self._patience = patience
        self._heard_at = now()
        self._has_ended = threading.Event()
        self._in_flight: list[Batch] = []
        self._failed: set[int] = set()
        self._retried: dict[int, Error] = {}
        self._invalid_keys: dict[int, Error] = {}
        self._record_credits = _FIRST_CREDITS.records
        self._byte_credits = _FIRST_CREDITS.bytes
        self._has_response = False
        self._was_rejected = False
        self._has_stored = False

    def run(self, link: Link) -> bool:
        """Returns whether a temporary failure occurred, and raises a permanent one."""
        with self._outbox.changed:
            self._outbox.unsent = deque(self._outbox.pending)
        try:
            with link.attempt() as channel:
                for response in self._responses(link, channel):
                    self._receive(response)
                    self._outbox.settle()
                if self._in_flight:
                    raise Error("UNAVAILABLE", "the call ended without all results", "UNAVAILABLE")
        except Error as error:
            if not link.is_temporary(error):
                # The server responds to an open message that it accepts, before it reads a batch.
                self._was_rejected = not self._has_response
                raise
            with self._outbox.changed:
                missing = (number for batch in self._outbox.pending for number in batch.missing())
                self._retried = dict.fromkeys(missing, error) | self._retried
            return True
        finally:
            self._end()
        if self._retried:
            link.report_retry(next(iter(self._retried.values())))
        return bool(self._retried)

    def _responses(self, link: Link, channel: grpc.Channel) -> Iterator[pb.ProduceResponse]:
        try:
            threading.Thread(target=self._watch, args=(link, channel), name="anabranch-watch", daemon=True).start()
            yield from RecordsStub(channel).Produce(self._requests())
        except RuntimeError as error:
            # Each call starts threads, which fails while the process is at its limit.
            link.abandon()
            link.report_retry(failure := Error("RESOURCE_EXHAUSTED", str(error), "RESOURCE_EXHAUSTED"))
            raise failure from error

    def _watch(self, link: Link, channel: grpc.Channel) -> None:
        while not self._has_ended.wait(1):
            if self._is_late():
                link.leave(channel, Error("UNAVAILABLE", "the call got no response", "UNAVAILABLE"))

    def _is_late(self) -> bool:
        """Allows for the time of the oldest batch in flight. An idle call owes only its end."""
        with self._outbox.changed:
            sent = self._in_flight.copy()
            since = self._heard_at
            if self._has_response:
                since = max(since, sent[0].sent_at if sent else self._sends_until)
        sizes = [batch.size for batch in sent if batch.request == sent[0].request]
        # Batches that were joined for a fast link get no more time, or a stall would stay hidden for longer.
        transfer = min(sum(sizes), max([BATCH_BYTES, *sizes])) / BYTES_PER_SECOND_MIN
        is_late = now() - since > RECORD_SECONDS + LATE_SECONDS + transfer
        return is_late and not self._patience.excuses(since, PATIENT_SECONDS + transfer)

    def _requests(self) -> Iterator[pb.ProduceRequest]:
        yield pb.ProduceRequest(open=self._opening)
        while True:
            request = None
            with _gevent.exit_in_main_greenlet(), self._outbox.changed:
                request = self._next_batch()
            if not request:
                return
            yield request

    def _next_batch(self) -> pb.ProduceRequest | None:
        outbox = self._outbox
        while now() < self._sends_until and not outbox.is_halted and (outbox.unsent or not outbox.is_closed):
            wakes_at = self._sends_until
            if outbox.unsent and self._may_send((first := outbox.unsent[0]).count_missing(), first.size):
                wakes_at = min(wakes_at, first.put_at + self._linger)
                if wakes_at <= now() or self._is_urgent(first):
                    return self._take_request()
            outbox.changed.wait(wakes_at - now())
        return None

    def _is_urgent(self, batch: Batch) -> bool:
        """Under load, the records of waiting threads collect while the previous batch is in flight."""
        is_flushed = batch.first < self._outbox.urgent_below or self._outbox.is_closed
        return not batch.is_open or is_flushed or (batch.is_awaited and not self._in_flight)

    def _may_send(self, count: int, size: int) -> bool:
        return count <= self._record_credits and min(size, _FIRST_CREDITS.bytes) <= self._byte_credits

    def _take_request(self) -> pb.ProduceRequest | None:
        """Joins batches, because gRPC has a high cost for each message."""
        unsent = self._outbox.unsent
        batches: list[Batch] = []
        count = size = 0
        sent_at = now()
        rate = self._confirmed_bytes / max(sent_at - self._started_at, _REQUEST_SECONDS)
        size_max = min(max(rate * _REQUEST_SECONDS, BATCH_BYTES), _REQUEST_BYTES_MAX)
        while unsent:
            batch = unsent[0]
            joined = (count + batch.count_missing(), size + batch.size)
            if batches and (batch.is_open or joined[0] > _REQUEST_RECORDS_MAX or joined[1] > size_max):
                break
            is_too_old = any(sent_at - retry.unknown_since > RESEND_SECONDS_MAX for retry in batch.retries.values())
            if is_too_old or not self._may_send(*joined):
                break
            batch.is_open = False
            if batch.count_missing():
                batches.append(batch)
            else:
                self._outbox.remove(batch)
                self._outbox.changed.notify_all()
            unsent.popleft()
            count, size = joined
        if not batches:
            return None

        for batch in batches:
            batch.sent_at = sent_at
            batch.request = batches[0].first
        self._in_flight += batches
        self._record_credits -= count
        self._byte_credits -= size
        return _encode(batches, self._outbox.settled_below())

    def _receive(self, response: pb.ProduceResponse) -> None:
        with self._outbox.lock:
            self._heard_at = now()
            if not self._has_response:
                self._has_response = True
                self._opening.stream_uid = response.stream_uid or self._opening.stream_uid
                self._outbox.rejection = None
            else:
                self._record_credits += response.credits.records
                self._byte_credits += response.credits.bytes
                self._confirmed_bytes += response.credits.bytes

            self._note_stored(response.stored_ranges)
            for failed in response.failed:
                self._note_failed(failed)
            if finished := set(response.finished_batches):
                self._in_flight = [batch for batch in self._in_flight if batch.request not in finished]

    def _batch_of(self, number: int) -> Batch:
        return self._in_flight[bisect(self._in_flight, number, key=_FIRST) - 1]

    def _note_stored(self, ranges: Iterable[pb.ProduceStoredRange]) -> None:
        first = end = 0
        for stored in ranges:
            numbers = stored.numbers[:]
            outcome = (stored.shard_id, stored.first_sequence_number, numbers)
            for number in numbers:
                if not first <= number < end:
                    self._has_stored = True
                    self._outbox.touched.add(batch := self._batch_of(number))
                    first, end, outcomes, watchers = batch.first, batch.end, batch.outcomes, batch.watchers
                outcomes[number] = outcome
                if number in watchers:
                    self._outbox.ready.append(watchers[number])

    def _note_failed(self, failed: pb.ProduceFailed) -> None:
        self._sends_until = 0
        self._failed.add(number := failed.number)
        batch = self._batch_of(number)
        # Each record behind an invalid key would otherwise need a call of its own to fail.
        error = self._invalid_keys.get(failed.blocked_by) or Error(failed.error.code, failed.error.message)
        if failed.error.field.endswith("partition_key"):
            self._invalid_keys[number] = error
        if error.code == "InternalFailure":
            batch.note_unknown(number)
        if error.code in _RETRIED:
            self._retried[number] = error
        elif error.code != "BlockedByEarlierFailure":
            self._outbox.fail(batch, number, error)
        elif failed.blocked_by in self._retried:
            self._retried[number] = self._retried[failed.blocked_by]

    def _end(self) -> None:
        self._has_ended.set()
        with self._outbox.changed:
            self._sends_until = 0
            self._outbox.changed.notify_all()
            for batch in () if self._was_rejected else self._in_flight:
                for number in batch.missing():
                    if number not in self._failed:
                        batch.note_unknown(number)

            for batch in self._outbox.pending:
                for number in batch.missing():
                    if (cause := self._retried.get(number)) or number in batch.retries:
                        self._update(batch.retry(number), cause)

    def _update(self, retry: Retry, cause: Error | None) -> None:
        retry.cause = cause or retry.cause
        # Progress excuses a wait for a turn. It must not keep the records of an unavailable shard retrying.
        if self._has_stored and (not cause or cause.status or cause.code in _THROTTLED):
            retry.failing_since = math.inf
        elif cause:
            retry.failing_since = min(retry.failing_since, now())


def _encode(batches: list[Batch], settled_below: int) -> pb.ProduceRequest:
    """The packed form allows no gaps in the numbers. The other one also lets the server check the hash keys."""
    request = pb.ProduceRequest()
    message = request.batch
    message.batch = batches[0].request
    message.settled_below = settled_below
    has_gaps = batches[-1].end - batches[0].first > sum(batch.count_missing() for batch in batches)
    if not has_gaps and not any(batch.hash_keys for batch in batches):
        message.first_number = batches[0].first
        message.packed_records = pack(batch.keys_and_datas() for batch in batches)
        return request
    for batch in batches:
        for number in batch.missing():
            key, data, _ = batch.record(number)
            entry = message.records.add(number=number).entry
            entry.partition_key = key.decode()
            entry.data = data
            if number in batch.hash_keys:
                entry.explicit_hash_key = batch.hash_keys[number]
    return request
