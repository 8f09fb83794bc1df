"""With fan-out, the mirror's cost for each write does not limit its rate of records."""

import threading

from cluster import wait_until


def events_that_arrive_during_a_write_are_written_together(source, target, mirror, kinesis_proxy):
    proxy = kinesis_proxy(target.api)
    released = threading.Event()
    calls = []

    def put(request, forward):
        calls.append(len(request["Records"]))
        released.wait()
        return forward(request)

    proxy.hooks["PutRecords"] = put
    mirror.target = proxy.api
    source.create(1)
    mirror.follow("--fan-out", "mirror")
    try:
        source.write(rounds=1, keys=1)
        wait_until(lambda: calls, "the first write")
        source.write(rounds=100, keys=1)
    finally:
        released.set()
    target.wait_for(source)
    assert len(calls) <= 10, calls
