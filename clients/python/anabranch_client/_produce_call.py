"""One Produce call. After a failed record it only collects results, and the next call resends the rest in order."""

import math
import threading
from collections import deque
from collections.abc import Iterator

import grpc

from . import _gevent
from ._clock import now
from ._errors import Error
from ._link import Link
from ._outbox import RESEND_SECONDS_MAX, Outbox, Pending, Stored
from ._timers import BYTES_PER_SECOND_MIN, LATE_SECONDS, PATIENT_SECONDS, Patience
from .v1 import records_pb2 as pb
from .v1.records_pb2_grpc import RecordsStub

BATCH_RECORDS = 1000
# How long the server retries a record. After a failure, the other shards wait for up to this time.
RECORD_SECONDS = 5
# Only results show that a link moves, so a larger batch would hide a stall for longer.
_BATCH_BYTES = 128 << 10
_FIRST_CREDITS = pb.ProduceCredits(records=10_000, bytes=4 << 20)
# A short call reaches added nodes, and ends before a proxy finds it idle.
_SENDING_SECONDS = 15
_THROTTLED = {"ProvisionedThroughputExceededException", "KMSThrottlingException"}
_RETRIED = _THROTTLED | {"InternalFailure", "ServiceUnavailable"}


class ProduceCall:
    def __init__(self, outbox: Outbox, opening: pb.ProduceOpen, linger: float, patience: Patience) -> None:
        self._outbox = outbox
        self._opening = opening
        self._linger = linger
        self._sends_until = now() + _SENDING_SECONDS
        self._patience = patience
        self._heard_at = now()
        self._has_ended = threading.Event()
        self._in_flight: dict[int, Pending] = {}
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
            self._outbox.unsent = deque(self._outbox.pending.values())
        try:
            with link.attempt() as channel:
                for response in self._responses(link, channel):
                    self._outbox.settle(self._receive(response))
                if self._in_flight:
                    raise Error("UNAVAILABLE", "the call ended without all results", "UNAVAILABLE")
        except Error as error:
            if not link.is_temporary(error):
                # The server responds to an open message that it accepts, before it reads a batch.
                self._was_rejected = not self._has_response
                raise
            with self._outbox.changed:
                self._retried = dict.fromkeys(self._outbox.pending, error) | self._retried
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
            sent = list(self._in_flight.values())
            since = self._heard_at
            if self._has_response:
                since = max(since, sent[0].sent_at if sent else self._sends_until)
        transfer = sum(record.size for record in sent if record.sent_at == sent[0].sent_at) / BYTES_PER_SECOND_MIN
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
            if outbox.unsent and self._may_send(first := outbox.unsent[0]):
                wakes_at = min(wakes_at, first.put_at + self._linger)
                if wakes_at <= now() or first.number < outbox.urgent_below or len(outbox.unsent) >= BATCH_RECORDS:
                    return self._take_batch()
            outbox.changed.wait(wakes_at - now())
        return None

    def _may_send(self, record: Pending) -> bool:
        return self._record_credits > 0 and min(record.size, _FIRST_CREDITS.bytes) <= self._byte_credits

    def _take_batch(self) -> pb.ProduceRequest | None:
        unsent = self._outbox.unsent
        request = pb.ProduceRequest(batch={"batch": unsent[0].number, "settled_below": self._outbox.settled_below()})
        records = request.batch.records
        full_at = self._byte_credits - _BATCH_BYTES
        sent_at = now()
        while unsent and len(records) < BATCH_RECORDS and self._byte_credits > full_at and self._may_send(unsent[0]):
            if sent_at - unsent[0].unknown_since > RESEND_SECONDS_MAX:
                break
            record = unsent.popleft()
            record.sent_at = sent_at
            records.add(number=record.number).entry.MergeFromString(record.entry)
            self._in_flight[record.number] = record
            self._record_credits -= 1
            self._byte_credits -= record.size
        return request if records else None

    def _receive(self, response: pb.ProduceResponse) -> list[tuple[Pending, Stored | Error]]:
        results: list[tuple[Pending, Stored | Error]] = []
        with self._outbox.changed:
            self._heard_at = now()
            if not self._has_response:
                self._has_response = True
                self._opening.stream_uid = response.stream_uid or self._opening.stream_uid
                self._outbox.rejection = None
            else:
                self._record_credits += response.credits.records
                self._byte_credits += response.credits.bytes

            for stored in response.stored:
                results.append((self._in_flight.pop(stored.number), Stored(stored.shard_id, stored.sequence_number)))
            self._has_stored |= bool(results)

            for failed in response.failed:
                self._sends_until = 0
                record = self._in_flight.pop(failed.number)
                # Each record behind an invalid key would otherwise need a call of its own to fail.
                error = self._invalid_keys.get(failed.blocked_by) or Error(failed.error.code, failed.error.message)
                if failed.error.field.endswith("partition_key"):
                    self._invalid_keys[record.number] = error
                if error.code == "InternalFailure":
                    record.unknown_since = min(record.unknown_since, record.sent_at)
                if error.code in _RETRIED:
                    self._retried[record.number] = error
                elif error.code != "BlockedByEarlierFailure":
                    results.append((record, error))
                elif failed.blocked_by in self._retried:
                    self._retried[record.number] = self._retried[failed.blocked_by]
        return results

    def _end(self) -> None:
        self._has_ended.set()
        with self._outbox.changed:
            self._sends_until = 0
            self._outbox.changed.notify_all()
            for record in () if self._was_rejected else self._in_flight.values():
                record.unknown_since = min(record.unknown_since, record.sent_at)

            for number, record in self._outbox.pending.items():
                cause = self._retried.get(number)
                record.cause = cause or record.cause
                # Progress excuses a wait for a turn. It must not keep the records of an unavailable shard retrying.
                if self._has_stored and (not cause or cause.status or cause.code in _THROTTLED):
                    record.failing_since = math.inf
                elif cause:
                    record.failing_since = min(record.failing_since, now())
