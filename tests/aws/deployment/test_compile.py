"""`deploy/packages/compile`, with the binary under test in the place of both builds."""

import os

import node as nodes
import programs
import pytest

CARGO = """#!/bin/sh
echo "$CARGO_ENCODED_RUSTFLAGS" >>"$CALLS"
for host; do :; done
mkdir -p "$CARGO_TARGET_DIR/$host/release"
ln -sf "$SERVER" "$CARGO_TARGET_DIR/$host/release/anabranch"
"""
PROFDATA = """#!/bin/sh
echo "$1" >>"$CALLS"
"""


def _compile(folder, server, profdata=PROFDATA):
    """Returns the result, and the calls of the two stand-ins."""
    for name, text in [("cargo", CARGO), ("llvm-profdata", profdata), ("calls", "")]:
        if text is not None:
            (folder / name).write_text(text)
            (folder / name).chmod(0o755)
    variables = {"PATH": f"{folder}:{os.environ['PATH']}", "RUSTFLAGS": "--cfg own", "SERVER": str(server)}
    variables |= {"LLVM_PROFDATA": str(folder / "llvm-profdata"), "CALLS": str(folder / "calls")}
    command = [programs.ROOT / "deploy/packages/compile", folder / "out put"]
    result = programs.run(*command, env=os.environ | variables, check=False)
    return result, (folder / "calls").read_text().replace("\x1f", "|").splitlines()


@pytest.mark.slow
def the_training_runs_between_the_two_builds(tmp_path):
    result, calls = _compile(tmp_path, nodes.binary())
    out = tmp_path / "out put"
    assert result.returncode == 0, result.stderr
    flags = [f"--cfg|own|-Cprofile-generate={out}/counts", f"--cfg|own|-Cprofile-use={out}/counts.profdata"]
    assert calls == [flags[0], "merge", flags[1]]
    assert "0 lost" in (out / "bench.log").read_text()
    assert (out / "anabranch").is_file() and not (out / "data").exists()


def a_failed_training_gives_no_binary(tmp_path):
    result, calls = _compile(tmp_path, "/bin/false")
    assert result.returncode == 1 and "the cluster did not start" in result.stderr
    assert len(calls) == 1 and not (tmp_path / "out put/anabranch").exists()


def a_missing_llvm_profdata_is_reported_before_the_first_build(tmp_path):
    result, calls = _compile(tmp_path, nodes.binary(), profdata=None)
    assert result.returncode == 1 and "rustup component add llvm-tools" in result.stderr
    assert calls == []
