"""Runs the data commands of the binary as a user would."""

import json
import os
import subprocess
from collections import defaultdict

from node import binary

# Only ends a hung test.
SECONDS_MAX = 120


class Commands:
    """The commands against `endpoint`, with no variables but the given ones."""

    def __init__(self, endpoint, **variables):
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("ANABRANCH_", "AWS_"))}
        self.environment = inherited | {"ANABRANCH_ENDPOINT": endpoint} | variables
        self.started = []

    def run(self, *arguments, stdin=b""):
        command = [binary(), *map(str, arguments)]
        return subprocess.run(
            command, input=stdin, capture_output=True, env=self.environment, timeout=SECONDS_MAX, check=False
        )

    def output(self, *arguments, stdin=b""):
        done = self.run(*arguments, stdin=stdin)
        assert done.returncode == 0, done.stderr + done.stdout[-2_000:]
        return done.stdout

    def error(self, *arguments, stdin=b"", code=1):
        done = self.run(*arguments, stdin=stdin)
        assert done.returncode == code, done.stderr
        return done.stderr.decode()

    def json(self, *arguments):
        return json.loads(self.output(*arguments, "--output", "json"))

    def records(self, stream, count):
        lines = self.output("tail", stream, "--from", "start", "--count", count, "--output", "json").splitlines()
        return [json.loads(line) for line in lines]

    def start(self, *arguments, stdout=subprocess.PIPE):
        command = [binary(), *map(str, arguments)]
        pipes = {"stdin": subprocess.PIPE, "stdout": stdout, "stderr": subprocess.PIPE}
        self.started.append(subprocess.Popen(command, env=self.environment, **pipes))
        return self.started[-1]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in self.started:
            process.kill()
            process.wait()


def numbered(numbers, keys=40):
    """JSON lines with a number `n` and a key `k`."""
    return b"".join(b'{"k":"key-%d","n":%d}\n' % (number % keys, number) for number in numbers)


def is_in_order_per_key(lines):
    """Whether the first copies of the `numbered` lines are in order for each key."""
    by_key = defaultdict(list)
    for line in map(json.loads, dict.fromkeys(lines)):
        by_key[line["k"]].append(line["n"])
    return all(numbers == sorted(numbers) for numbers in by_key.values())
