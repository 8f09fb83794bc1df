"""KCL applications that read the largest records share a slow link, with the memory of the chart's default pod."""

import contextlib
import os

import proxies
import pytest
from applications import KCL, Application, java
from cluster import page
from mirroring import Stream

APPLICATIONS = 5
RECORDS = 4
RECORD_BYTES = 10_000_000


@pytest.mark.parametrize("is_polling", [False, True], ids=["fan-out", "polling"])
def five_applications_get_each_record_and_waste_little_of_their_link(start_node, tmp_path, is_polling):
    KCL.build()
    api = start_node("off").api
    stream = Stream(api).create(2)
    stream.client.update_max_record_size(StreamARN=stream.summary()["StreamARN"], MaxRecordSizeInKiB=10_240)
    for number in range(RECORDS):
        data = b"%d " % number + os.urandom(RECORD_BYTES)
        stream.call("put_record", PartitionKey="k", ExplicitHashKey=str(number % 2 << 127), Data=data)

    with contextlib.ExitStack() as stack:
        link = stack.enter_context(proxies.Proxy())
        far = "http://" + link.door("far", api.removeprefix("http://"))
        link.shape(round_trip_ms=20, mbit_per_second=40)
        applications = [stack.enter_context(Application(f"app-{nth}", far, tmp_path)) for nth in range(APPLICATIONS)]
        for application in applications:
            # Decoding these records takes more than the tests' usual heap.
            options = ["-Xmx768m", f"-Dpolling={str(is_polling).lower()}"]
            application.start(java(KCL.folder(), *options, "CostlyConsumer", "orders", application.name, "w", "0", "0"))

        for application in applications:
            application.wait_for(lambda own=application: len(own.lines()) >= RECORDS, "all records")
            numbers = [int(line.split()[1]) for line in application.output.read_text().splitlines()]
            assert sorted(numbers) == list(range(RECORDS))
        # The SDK polls in CBOR, but subscribes in JSON, whose data is base64.
        encoded_bytes = RECORD_BYTES if is_polling else RECORD_BYTES * 4 / 3
        assert APPLICATIONS * RECORDS * encoded_bytes > 0.8 * link.received()
    assert "\nanabranch_memory_claimed_back_total 0\n" in page(api, "/metrics")
