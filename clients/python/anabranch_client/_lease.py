"""The state of one lease, which the handler's thread shares with those that checkpoint."""

import math
import threading
from dataclasses import dataclass

from ._clock import now
from ._control_link import ControlLink
from ._errors import Error, log
from ._handler_puts import Call, hurry
from ._records import Record
from .v1 import consumer_groups_pb2 as pb

Position = tuple[str, int | None]

_OVERRUN_REMEDY = "unless an outage caused this, set max_call_time or lease_time above the slowest call"
_HANDOVER_LIMIT = "; a handover waits for at most 300 s, or lease_time if that is longer"


@dataclass(slots=True)
class _Held:
    """The checkpoint may advance to `end` once this call and all earlier ones have no puts left."""

    call: Call
    end: Position


class Lease:
    def __init__(self, granted: pb.ConsumeResponse.Granted) -> None:
        self.id = granted.lease
        self.start = granted.checkpoint
        # A lease that starts inside a record gets that record first.
        self.is_resuming = bool(self.start.sequence_number)
        # The grant confirms nothing, because it may have waited in a buffer.
        self.confirmed_at = -math.inf
        self.release = pb.RELEASE_UNSPECIFIED
        self.has_ended = False
        # Between `enter` and `exit`, the last record whose call has returned without a put. Setting it needs no lock.
        self.returned: Record | None = None
        self._processed: Position | None = None
        self._saved: Position | None = None
        self._held: list[_Held] = []
        self._is_in_handler = False
        self._is_overrun = False
        self._state = threading.Lock()
        # The server rejects a checkpoint that a later one has overtaken.
        self._saving = threading.Lock()

    def is_due(self) -> bool:
        """A lease whose release waits for puts is always due, because only a checkpoint extends a handover."""
        self._advance()
        return not self.has_ended and (self._processed != self._saved or bool(self.release and not self._is_in_handler))

    def enter(self, age_max: float) -> bool:
        """Returns whether the handler may start. The lease is then not released before `exit`."""
        with self._state:
            self._is_in_handler = not self.has_ended and not self.release and now() - self.confirmed_at < age_max
            return self._is_in_handler

    def exit(self, processed: Position, call: Call | None = None) -> None:
        """`call` has the puts that are not stored yet."""
        with self._state:
            if call:
                self._pass_returned()
                self._held.append(_Held(call, processed))
            else:
                self._pass(processed)
            self.returned = None
            self._is_in_handler = self._is_overrun = False

    def hurry_puts(self) -> bool:
        """Sends the puts that hold the checkpoint at once, and returns whether it can still advance."""
        self._advance()
        with self._state:
            calls = [held.call for held in self._held]
        if self.has_ended or not calls or calls[0].has_failed:
            return False
        hurry(calls)
        return True

    def check_overrun(self, lease_time: float) -> bool:
        """Returns whether the running call may overlap the shard's next owner, and warns once."""
        # The limit of a handover ends a lease although it is confirmed.
        has_lapsed = now() - self.confirmed_at > lease_time or (self.has_ended and self.release)
        if self._is_in_handler and not self._is_overrun and has_lapsed:
            self._is_overrun = True
            log.warning(
                "the handler has outlasted its lease of %g s on %s, so the next owner may process the same records: %s",
                lease_time,
                self.id.shard_id,
                _OVERRUN_REMEDY + (_HANDOVER_LIMIT if self.release else ""),
            )
        return self._is_overrun

    def checkpoint(self, link: ControlLink) -> None:
        """Stores the progress, and confirms or releases the lease."""
        with self._saving:
            if self.has_ended:
                return
            if self.release:
                self.hurry_puts()
            self._advance()
            with self._state:
                processed = self._processed
                is_in_use = self._is_in_handler or self._held
                request = pb.CheckpointRequest(lease=self.id, release=None if is_in_use else self.release)
            if processed:
                position = pb.RecordPosition(sequence_number=processed[0], sub_sequence_number=processed[1])
                request.position.CopyFrom(position)

            sent_at = now()
            try:
                with link.attempt() as channel:
                    # A stub would prepare all its methods each time.
                    checkpoint = channel.unary_unary("/anabranch.v1.ConsumerGroups/Checkpoint")
                    response = pb.CheckpointResponse.FromString(checkpoint(request.SerializeToString(), link.timeout))
            except Error as error:
                if error.status != "ABORTED":
                    raise
                self._end()
                return

            with self._state:
                self._saved = processed
                self.has_ended |= bool(request.release)
                if response.revoked:
                    self.release = self.release or pb.RELEASE_HAND_OVER
                self.confirmed_at = sent_at

    def lose(self) -> None:
        # The event about a release can overtake the response to its checkpoint.
        with self._saving:
            self._end()

    def _advance(self) -> None:
        """Also forgets the finished calls behind an unfinished one, so the producers' buffers bound their number."""
        with self._state:
            self._pass_returned()
            waiting: list[_Held] = []
            for held in self._held:
                if held.call.puts:
                    waiting.append(held)
                elif waiting:
                    waiting[-1].end = held.end
                else:
                    self._processed = held.end
            self._held = waiting

    def _pass_returned(self) -> None:
        if record := self.returned:
            self._pass((record.sequence_number, record.sub_sequence_number))

    def _pass(self, position: Position) -> None:
        if self._held:
            self._held[-1].end = position
        else:
            self._processed = position

    def _end(self) -> None:
        self._advance()
        if not self.has_ended and (self._held or self._processed != self._saved):
            log.warning("lost the lease on %s: its records since the last checkpoint may repeat", self.id.shard_id)
        self.has_ended = True
