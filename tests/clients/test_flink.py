"""The Flink example reads a stream from a server that verifies signatures."""

import clients
from applications import FLINK, Application, java
from lost_responses import reshard


def flink_counts_the_records_across_a_merge_and_a_split(start_node, tmp_path):
    FLINK.build()
    node = start_node()
    client = clients.kinesis(node.api)
    client.create_stream(StreamName="clicks", ShardCount=2)

    def put_to_both_halves():
        for page, hash_key in [("home", 0), ("cart", 2**127)]:
            client.put_record(StreamName="clicks", PartitionKey=page, ExplicitHashKey=str(hash_key), Data=page.encode())

    put_to_both_halves()
    reshard(client, "clicks", is_split=False)
    put_to_both_halves()
    with Application("flink", node.api, tmp_path) as job:
        job.start(java(FLINK.folder(), "CountLines", "clicks"), AWS_ENDPOINT_URL_KINESIS=node.api)
        job.wait_for_lines(["home 2", "cart 2"])
        reshard(client, "clicks", is_split=True)
        put_to_both_halves()
        job.wait_for_lines(["home 3", "cart 3"])
        assert sorted(job.lines()) == ["cart 1", "cart 2", "cart 3", "home 1", "home 2", "home 3"]
