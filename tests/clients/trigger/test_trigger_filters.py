"""A trigger's filters select the same generated records as event-ruler, AWS's matcher."""

import json
import random
import subprocess

import clients
import pytest
from applications import java
from projects import Project
from triggers import Endpoint, Triggers

RULER = Project("ruler", ("java", "mvn"), ("mvn -B -q compile",), program="", example="")
NAMES = ["a", "a", "b", "b", "a.b", "b.a"]
VALUES = ["tea", "TEA", "team", "", "Ärger", "10.0.0.7", "10.0.1.7", "5", "tea \ud83d", 0, 5, 5.0, -2.5, True, None]
RULES = [
    *["tea", "", "5", 5, -2.5, True, None],
    *[{"exists": True}, {"exists": False}] * 4,
    {"prefix": "te"},
    {"suffix": "am"},
    {"prefix": {"equals-ignore-case": "Te"}},
    {"suffix": {"equals-ignore-case": "eA"}},
    {"equals-ignore-case": "äRGER"},
    {"wildcard": "t*a*"},
    {"wildcard": "*"},
    {"numeric": [">", 0, "<=", 5]},
    {"numeric": ["<", 0]},
    {"cidr": "10.0.0.0/24"},
    {"anything-but": "tea"},
    {"anything-but": [0, 5]},
    {"anything-but": {"prefix": "te"}},
    {"anything-but": {"suffix": "am"}},
    {"anything-but": {"wildcard": "t*m"}},
    {"anything-but": {"equals-ignore-case": ["tea"]}},
]


def _object(rng, depth):
    return {rng.choice(NAMES): _value(rng, depth) for _ in range(rng.randrange(5))}


def _value(rng, depth):
    kind = rng.randrange(4) if depth else 0
    if kind == 1:
        return _object(rng, depth - 1)
    if kind > 1:
        return [rng.choice([_object, _value])(rng, depth - 1) for _ in range(rng.randrange(4))]
    return rng.choice(VALUES)


def _pattern(rng, depth):
    pattern = {}
    for _ in range(rng.randint(1, 2)):
        kind = rng.randrange(5) if depth else 4
        if kind == 0:
            pattern["$or"] = [_pattern(rng, depth - 1) for _ in range(2)]
        elif kind < 3:
            pattern[rng.choice("ab")] = _pattern(rng, depth - 1)
        else:
            pattern[rng.choice(NAMES)] = rng.sample(RULES, rng.randint(1, 2))
    return pattern


def _delivered(node, pattern, folder):
    with Endpoint() as endpoint, Triggers(node.api, "events", folder) as triggers:
        endpoint.listen()
        filters = [f"--filter={pattern}", '--filter={"partitionKey": ["last"]}']
        triggers.start(endpoint.option, "--batch-size=1000", *filters, group=folder.name)
        keys = []
        while "last" not in keys:
            call = endpoint.next()
            call.respond()
            keys += [record["kinesis"]["partitionKey"] for record in call.records]
        triggers.commands.output("consumer", "delete", "events", folder.name)
    return set(map(int, keys[:-1]))


@pytest.mark.parametrize("seed", range(2))
def filters_select_the_records_that_event_ruler_matches(node, seed, tmp_path):
    RULER.build()
    rng = random.Random(seed)
    records = [json.dumps(_object(rng, rng.randint(1, 3))) for _ in range(499)]
    patterns = [json.dumps({"data": _pattern(rng, rng.randrange(3))}) for _ in range(150)]
    (tmp_path / "patterns").write_text("\n".join(patterns))
    (tmp_path / "events").write_text("\n".join(f'{{"data": {record}}}' for record in records))
    lines = subprocess.check_output(java(RULER.folder(), "Match", "patterns", "events"), cwd=tmp_path).splitlines()
    expected = [set(json.loads(line)) for line in lines]
    assert sum(0 < len(matching) < len(records) for matching in expected) > len(patterns) / 2

    client = clients.kinesis(node.api)
    client.create_stream(StreamName="events", ShardCount=1)
    entries = [{"PartitionKey": str(key), "Data": data} for key, data in [*enumerate(records), ("last", "{}")]]
    assert client.put_records(StreamName="events", Records=entries)["FailedRecordCount"] == 0
    differences = []
    for number, (pattern, matching) in enumerate(zip(patterns, expected, strict=True)):
        folder = tmp_path / f"pattern-{number}"
        folder.mkdir()
        delivered = _delivered(node, pattern, folder)
        for verb, wrong in [("skips", matching - delivered), ("passes", delivered - matching)]:
            if wrong:
                differences.append(f"{pattern} {verb} {min((records[index] for index in wrong), key=len)}")
    assert not differences, "\n".join(differences)
