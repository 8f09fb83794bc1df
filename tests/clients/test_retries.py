"""Unmodified SDKs store each record once, although responses are lost during leader kills, splits and merges (I13)."""

import contextlib
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import projects
import pytest
from lost_responses import STREAM, LossyProxy, check_stored_once, lose_responses_during_faults

# Each writes the records 0, 1, 2… until a file exists, and prints their sequence numbers.
WRITERS = {
    "java": "mvn -q exec:java -Dexec.mainClass=Retries -Dexec.args={stream},{stop}",
    "javascript": "node retries.js {stream} {stop}",
}


@pytest.mark.parametrize("project", [own for own in projects.ALL if own.name in WRITERS], ids=lambda own: own.name)
def an_sdk_stores_each_record_once_and_gets_its_sequence_number(project, start_cluster, environment, tmp_path):
    project.build()
    cluster = start_cluster("--no-limits", "--stream", f"{STREAM}:2")
    stop = tmp_path / "stop"
    with contextlib.closing(LossyProxy(cluster.apis)) as proxy, ThreadPoolExecutor(1) as pool:
        variables = environment(SimpleNamespace(api=proxy.endpoint))
        variables |= {"AWS_MAX_ATTEMPTS": "10", "AWS_EC2_METADATA_DISABLED": "true"}
        writing = pool.submit(project.run, WRITERS[project.name].format(stream=STREAM, stop=stop), variables)
        try:
            lose_responses_during_faults(cluster, proxy)
        finally:
            stop.touch()
            acknowledged = writing.result()
    check_stored_once(cluster, acknowledged)
