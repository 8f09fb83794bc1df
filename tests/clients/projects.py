"""The programs of the clients: each example, and beside it the program that leads a stream through its life.

A client's folder of `examples/` and its folder here are laid over each other below `ANABRANCH_CLIENTS`, and built there
with the client's own tools: so both have the same dependencies, of the versions that the example's lock file pins.
"""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

HERE = Path(__file__).parent
EXAMPLES = HERE.parent.parent / "examples"
# What a user's own builds leave in the folders of examples.
LEFT_BY_BUILDS = ("node_modules", "target", "__pycache__", ".terraform", ".terraform.lock.hcl", "terraform.tfstate")

# Seconds. Building the Rust client from nothing takes two minutes on two cores.
BUILD_SECONDS_MAX = 1200
RUN_SECONDS_MAX = 180


@dataclass(frozen=True)
class Project:
    """One client. `example` is what a user types to run `program`, `life` what leads `{stream}` through its life, where
    there is such a program."""

    name: str
    tools: tuple
    builds: tuple
    program: str
    example: str
    life: str = ""

    def folder(self):
        """Where it is built."""
        root = os.environ.get("ANABRANCH_CLIENTS")
        assert root, "ANABRANCH_CLIENTS names no folder; start these tests with `cargo xtask test clients`"
        return Path(root) / self.name

    def build(self):
        """Builds it anew when a source changed. Without its tools the test is skipped."""
        for tool in self.tools:
            if not shutil.which(tool):
                pytest.skip(f"{self.name}: this machine has no {tool}")
        self.folder().parent.mkdir(parents=True, exist_ok=True)
        # Tests run in several processes, and all Maven builds write to one local repository.
        shared = "maven" if "mvn" in self.tools else self.name
        with self.folder().with_name(f"{shared}.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            self._build_if_changed()

    def _build_if_changed(self):
        folder = self.folder()
        stamp = Path(f"{folder}.built-from")
        sources = [source for source in (EXAMPLES / self.name, HERE / self.name) if source.is_dir()]
        digest = _digest(sources)
        if stamp.is_file() and stamp.read_text() == digest:
            return
        stamp.unlink(missing_ok=True)
        shutil.rmtree(folder, ignore_errors=True)
        for source in sources:
            shutil.copytree(source, folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns(*LEFT_BY_BUILDS))
        for command in self.builds:
            done = self.finish(command, _without_aws_variables(), BUILD_SECONDS_MAX)
            assert done.returncode == 0, f"`{command}` ended with {done.returncode}:\n{done.stdout}{done.stderr}"
        stamp.write_text(digest)

    def run(self, command, variables):
        """What the command printed, by lines. It must end well."""
        done = self.finish(command, _without_aws_variables() | variables, RUN_SECONDS_MAX)
        assert done.returncode == 0, f"`{command}` ended with {done.returncode}:\n{done.stdout[-2000:]}{done.stderr}"
        # Maven resets the terminal's colours when it ends, whether it is one or not.
        return done.stdout.replace("\x1b[0m", "").splitlines()

    def finish(self, command, variables, seconds_max):
        """The finished process of the command, however it ended."""
        folder = self.folder()
        # The AWS CLI and boto3 are those of this Python environment.
        path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
        # Cargo's artifacts outlive the sources.
        own = {"PATH": path, "CARGO_TARGET_DIR": f"{folder}.target", "CARGO_PROFILE_DEV_DEBUG": "0"}
        return subprocess.run(
            command.split(), cwd=folder, env={**variables, **own}, capture_output=True, text=True, timeout=seconds_max
        )


def _without_aws_variables():
    """A build and a run need the same ones. Cargo otherwise compiles aws-lc and the SDK again, within the run's time."""
    return {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}


def _digest(folders):
    """Of the names and the contents of all files."""
    digest = hashlib.sha256()
    for folder in folders:
        for path in sorted(folder.rglob("*")):
            name = path.relative_to(folder)
            if path.is_file() and not set(name.parts) & set(LEFT_BY_BUILDS):
                digest.update(f"{name}\0{path.stat().st_size}\0".encode() + path.read_bytes())
    return digest.hexdigest()


ALL = [
    Project(
        name="boto3",
        tools=(),
        builds=(),
        program="quickstart.py",
        example="python quickstart.py",
        life="python life.py {stream}",
    ),
    Project(
        name="cli",
        tools=("bash",),
        builds=(),
        program="quickstart.sh",
        example="bash quickstart.sh",
        life="bash life.sh {stream}",
    ),
    Project(
        name="javascript",
        tools=("node", "npm"),
        builds=("npm ci",),
        program="quickstart.js",
        example="node quickstart.js",
        life="node life.js {stream}",
    ),
    Project(
        name="java",
        tools=("java", "mvn"),
        builds=("mvn -B -q compile",),
        program="src/main/java/Quickstart.java",
        example="mvn -q compile exec:java",
        life="mvn -q exec:java -Dexec.mainClass=Life -Dexec.args={stream}",
    ),
    Project(
        name="go",
        tools=("go",),
        builds=("go build ./...", "go vet ./..."),
        program="main.go",
        example="go run .",
        life="go run ./life {stream}",
    ),
    Project(
        name="rust",
        tools=("cargo",),
        builds=("cargo build --locked --quiet --bins --examples",),
        program="src/main.rs",
        example="cargo run",
        life="cargo run --quiet --example life -- {stream}",
    ),
]

# It declares what is to be, and has no program that writes and reads: its tests are its own.
TERRAFORM = Project(
    name="terraform",
    tools=("tofu",),
    builds=(),
    program="main.tf",
    example="tofu apply",
)
