"""An application that reads a whole stream, with one thread for each shard."""

import threading
from collections.abc import Callable, Iterable
from concurrent.futures import Executor, Future

from cluster import wait_until
from history import Reader
from subscriber import Subscriber

# A shard allows five reads a second.
AT_TIP_SECONDS = 0.2


class Follower:
    """Starts a child once one of its parents has ended. It adds the future of each shard to `running`."""

    def __init__(
        self,
        reader: Callable[[int], Reader | Subscriber],
        stop: threading.Event,
        pool: Executor,
        running: list[Future[None]],
        at_tip_seconds: float = AT_TIP_SECONDS,
    ) -> None:
        self.reader = reader
        self.stop = stop
        self.pool = pool
        self.running = running
        self.at_tip_seconds = at_tip_seconds
        self.known: set[int] = set()
        self.places: list[Reader | Subscriber] = []
        self.lock = threading.Lock()

    def follow(self, shards: Iterable[int]) -> None:
        with self.lock:
            # The pool accepts no more work after the stop.
            if self.stop.is_set():
                return
            for shard in set(shards) - self.known:
                self.known.add(shard)
                self.places.append(self.reader(shard))
                self.running.append(self.pool.submit(self._read, self.places[-1]))

    def _read(self, reader: Reader | Subscriber) -> None:
        while not self.stop.is_set():
            at_tip = reader.read()
            if reader.has_ended():
                self.follow(reader.children)
                return
            if at_tip:
                self.stop.wait(self.at_tip_seconds)

    def arrive(self, shards: set[int], pool: Executor) -> None:
        """After the stop, reads to the tips until the children of ended shards have led to all of `shards`."""

        def is_there() -> bool:
            reached = self.known >= shards
            list(pool.map(lambda reader: reader.has_ended() or reader.to_tip(), self.places))
            children = {child for reader in self.places if reader.has_ended() for child in reader.children}
            self.places += [self.reader(shard) for shard in children - self.known]
            self.known |= children
            return reached

        wait_until(is_there, lambda: f"the shards {sorted(shards - self.known)}, to which no parent has led")
