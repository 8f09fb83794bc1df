"""The guide's commands, and the example Deployment's arguments, run the example handlers."""

import json
import re
from pathlib import Path

import pytest
import yaml
from cluster import free_address
from triggers import Triggers, texts

ROOT = Path(__file__).resolve().parents[3]
EXEC, URL = ROOT / "examples/trigger-exec", ROOT / "examples/trigger-url"


@pytest.fixture
def triggers(own_node, tmp_path):
    with Triggers(own_node.api, "orders", tmp_path) as started:
        yield started


def the_guide_runs_both_examples(triggers):
    first, second = re.findall(r"```sh\n(.*?)```", (ROOT / "docs/reference/trigger.md").read_text(), re.DOTALL)
    worker = triggers.spawn(["bash", "-ec", first], EXEC)
    worker.printed("billed ana 1200")
    worker.logged("discarded a batch")
    [document] = triggers.discarded("sales-failed")
    assert texts(document["payload"]) == ['{"customer": "ben"}']
    assert document["requestContext"]["approximateInvokeCount"] == 3
    worker = triggers.spawn(["bash", "-ec", second.replace("8080", free_address().split(":")[1])], URL)
    assert worker.printed(r"shipped to (\w+)\n") == ["ana"]


def powertools_passes_a_poison_record_a_split_a_merge_and_a_killed_worker(triggers, tmp_path):
    [container] = yaml.safe_load((EXEC / "deployment.yaml").read_text())["spec"]["template"]["spec"]["containers"]

    def start(name):
        arguments = [argument.replace("$(POD_NAME)", name) for argument in container["args"]]
        command = ["anabranch", *arguments, "--parallelization-factor=2", "--batch-size=10"]
        return triggers.spawn(command, EXEC, stdout=tmp_path / "billed")

    def put(numbers):
        orders = [{"customer": f"c{n % 20}", "cents" if n % 1000 != 500 else "poison": n} for n in numbers]
        triggers.put(*map(json.dumps, orders), options=["--key-field=customer"])

    def billed():
        return list(dict.fromkeys(map(int, survivor.printed(r"billed c\d+ (\d+)\n"))))

    def poison():
        documents = triggers.discarded("orders-failed")
        return {json.loads(text).get("poison") for document in documents for text in texts(document["payload"])}

    triggers.commands.output("stream", "create", "orders")
    triggers.commands.output("stream", "create", "orders-failed")
    put(range(1000))
    triggers.commands.output("stream", "split", "orders", 0)
    put(range(1000, 2000))
    victim, survivor = start("a"), start("b")
    for worker in (victim, survivor):
        worker.logged("processing a shard")
    victim.process.kill()
    triggers.commands.output("stream", "merge", "orders", 1, 2)
    put(range(2000, 3000))
    survivor.wait(lambda: len(billed()) == 2997 and len(poison()) >= 3)
    survivor.stop()
    assert poison() == {500, 1500, 2500}
    for customer in range(20):
        expected = [n for n in range(customer, 3000, 20) if n % 1000 != 500]
        assert [n for n in billed() if n % 20 == customer] == expected
