"""The forwarding programs of docs/guides/libraries.md, from the guide's own text."""

import random
import sys
import time

import typescript_library
from driver_programs import each
from guide_programs import build_go, program
from numbered_stream import NumberedStream
from worker_group import WorkerGroup

HEADING = "Copy to another stream"
KILLS = 8


@each(slow=["python", "go", "typescript"])
def the_copy_has_every_record_after_kills_a_handover_and_a_reshard(kind, own_node, cleanup, tmp_path):
    text = program("ts" if kind == "typescript" else kind, HEADING)
    assert "flush" not in text.lower()
    if kind == "typescript":
        command = ["env", "--chdir", typescript_library.built(), "node", "-e", text]
    else:
        command = [sys.executable, "-c", text] if kind == "python" else [build_go(text, tmp_path)]
    source = NumberedStream([own_node.api], 2, name="shipments")
    target = NumberedStream([own_node.api], 1, name="shipments-copy")
    # The handler outruns the target, so each kill finds copies in the buffer.
    source.commands.output("stream", "limits", target.name, "--write-records=200")
    # The programs keep the group's lease time, and a short one shortens the wait after a kill.
    source.put([b'{"k":"first"}'])
    source.commands.output("consume", source.name, "--group=copier", "--lease-time=2s", "--count=1")
    group = cleanup.enter_context(WorkerGroup(kind, source, tmp_path, group="copier"))

    def owners() -> set[str]:
        return {shard.owner for shard in group.describe().shards} - {""}

    print("seed", seed := random.randrange(1 << 32))
    chance = random.Random(seed)
    for kill in range(KILLS):
        if kill in (2, 5):
            source.reshard(is_split=kill == 2)
        dead = owners()
        workers = [group.spawn(command)]
        group.wait_for(lambda dead=dead: owners() - dead, "an owner")
        source.fill(400)
        if kill % 3 == 1:
            workers.append(group.spawn(command))
            group.wait_for(lambda dead=dead: len(owners() - dead) == 2, "a handover")
            source.fill(400)
        for worker in chance.sample(workers, len(workers)):
            time.sleep(chance.uniform(0, 1.5))
            worker.kill()
            group.exit_code(worker)

    source.commands.output("stream", "limits", target.name, "--reset")
    group.spawn(command)
    group.wait_for(lambda: set(target.stored().values()) == set(source.lines), "a copy of each record")
