"""KCL 3 polls closed shards to their end, which comes on a page without records."""

import clients
from applications import KCL, Application, by_key, java
from lost_responses import reshard

STREAM = "clicks"


def kcl_3_polls_every_record_in_order_across_a_split_and_a_merge(start_node, tmp_path):
    KCL.build()
    node = start_node()
    kinesis = clients.kinesis(node.api)
    kinesis.create_stream(StreamName=STREAM, ShardCount=1)
    lines = []

    def put():
        for number in range(len(lines), len(lines) + 20):
            key, data = f"user-{number % 10}", f"click-{number}"
            kinesis.put_record(StreamName=STREAM, PartitionKey=key, Data=data)
            lines.append(f"{key} {data}")

    for is_split in [True, False]:
        put()
        reshard(kinesis, STREAM, is_split)
    put()
    with Application("kcl", node.api, tmp_path) as application:
        application.start(java(KCL.folder(), "Consumer", STREAM, "kcl", "worker", "polling"))
        application.wait_for_lines(lines)
        assert by_key(application.lines()) == by_key(lines)
