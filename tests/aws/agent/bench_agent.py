"""`cargo xtask bench agent`: the agent's memory with 100 files. It prints figures and checks none."""

from agents import Agent

FILES, LINES, LINE_BYTES = 100, 1_000, 200


def _report(what, agent):
    resident, anonymous, peak = (size / 2**20 for size in agent.memory())
    print(f"{what}: {resident:.1f} MiB resident, {anonymous:.1f} MiB of it anonymous, {peak:.1f} MiB peak")


def memory_with_a_hundred_files(start_node, tmp_path):
    node = start_node("--no-limits", "--stream", "logs:4")
    paths = [tmp_path / f"service-{number}.log" for number in range(FILES)]

    def append(lines):
        for path in paths:
            with path.open("a") as file:
                file.writelines(f"{path.name} {line}".ljust(LINE_BYTES - 1) + "\n" for line in range(lines))

    append(0)
    with Agent(tmp_path, node.api, [{"filePattern": str(tmp_path / "*.log"), "kinesisStream": "logs"}]) as agent:
        _report("\nidle", agent)
        append(LINES)
        agent.wait_until_sent(FILES * LINES)
        _report(f"after {FILES * LINES:,} lines", agent)
        node.stop()
        append(LINES)
        backlog = FILES * LINES * LINE_BYTES
        agent.wait_until(lambda: agent.metric("writes_failing") and agent.metric("backlog_bytes") == backlog)
        _report("with the node down and as many lines waiting", agent)
