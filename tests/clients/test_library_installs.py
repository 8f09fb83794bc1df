"""Installs the libraries outside the checkout as the guide does, and runs its programs against three nodes with TLS."""

import os
import re
import shutil
import sys
import tomllib
from pathlib import Path

import clients
import programs
import pytest
import typescript_library
from programs import ROOT
from tls_cluster import start_with_tls

GUIDE = "docs/guides/libraries.md"


def _block(language, heading, page=GUIDE):
    section = (ROOT / page).read_text().split(f"# {heading}\n")[1]
    return re.search(f"```{language}\n(.*?)```", section, re.DOTALL)[1]


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "application").mkdir()
    return tmp_path / "application"


@pytest.fixture
def shell(make_cluster, tmp_path, folder):
    """Runs a script in `folder` and returns its output. `$CLONE` is a repository with the working tree's files."""
    clone = tmp_path / "clone"
    for name in ("clients", "proto", "examples/grpc-go"):
        shutil.copytree(ROOT / name, clone / name, ignore=shutil.ignore_patterns("__pycache__", "node_modules"))
    git = ["git", "-C", clone, "-c", "user.name=test", "-c", "user.email=test@localhost"]
    for arguments in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "--message=Copy"]):
        programs.run(*git, *arguments)

    # A later release has other proto files than the stubs that an application has generated.
    with (clone / "proto/anabranch/v1/common.proto").open("a") as common:
        common.write("message OfAnotherVersion {}\n")

    nodes = start_with_tls(make_cluster(), tmp_path / "nodes.crt")
    kinesis = clients.kinesis(next(iter(nodes.values())).api, attempts=10)
    kinesis.create_stream(StreamName="shipments", ShardCount=2)
    kinesis.get_waiter("stream_exists").wait(StreamName="shipments", WaiterConfig={"Delay": 1})
    variables = os.environ | {
        "CLONE": clone,
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PYTHONPATH": "",
        "ANABRANCH_ENDPOINT": ",".join(nodes),
        "ANABRANCH_CA_FILE": tmp_path / "nodes.crt",
        "AWS_ACCESS_KEY_ID": clients.ACCESS_KEY,
        "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY,
    }
    return lambda script: programs.run("sh", "-ec", script, cwd=folder, env=variables).stdout


def an_install_from_a_git_url_runs_the_guides_program_also_with_stubs_of_another_version(shell, folder):
    (folder / "shipments.py").write_text(_block("python", "Python"))
    assert shell(_block("sh", "Python")) == _block("text", "Python")

    protos = "-I $CLONE/proto $CLONE/proto/anabranch/v1/*.proto"
    shell(f"python -m grpc_tools.protoc --python_out=. --grpc_python_out=. {protos}")
    for modules in ("anabranch.v1.records_pb2_grpc, shipments", "shipments, anabranch.v1.records_pb2_grpc"):
        assert shell(f"venv/bin/python -c 'import {modules}'") == _block("text", "Python")


def a_wheel_with_its_oldest_dependencies_runs_the_programs_of_the_guide_and_the_reference(shell, folder):
    (folder / "shipments.py").write_text(_block("python", "Python"))
    (folder / "create.py").write_text(_block("python", "Other calls", "docs/reference/libraries.md"))
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    dependencies = tomllib.loads((ROOT / "clients/python/pyproject.toml").read_text())["project"]["dependencies"]
    oldest = " ".join(dependency.split(",")[0].replace(">=", "==") for dependency in dependencies)
    shell('python3 -m venv venv; venv/bin/pip wheel --no-deps "$CLONE/clients/python"')
    shell(f"venv/bin/pip install anabranch_client-{version}-py3-none-any.whl {oldest}")

    assert list(folder.glob("venv/lib/*/site-packages/anabranch_client/py.typed"))
    assert shell("venv/bin/python shipments.py") == _block("text", "Python")
    assert "returns" in shell('venv/bin/python create.py; "$ANABRANCH_BIN" stream ls')


@pytest.mark.skipif(not shutil.which("go"), reason="go is missing: install Go 1.27 or newer")
def a_new_go_module_runs_the_guides_program_also_with_stubs_of_another_version(shell, folder):
    (folder / "main.go").write_text(_block("go", "Go"))
    assert shell(_block("sh", "Go")) == _block("text", "Python")

    shell(_block("text", "Generate Go stubs", "docs/reference/grpc.md"))
    shell("sh $CLONE/examples/grpc-go/generate.sh $CLONE/proto python -m grpc_tools.protoc")
    (folder / "stubs.go").write_text('package main\n\nimport _ "shipments/anabranchv1"\n')
    assert shell("go mod tidy; go run .") == _block("text", "Python")


def a_tarball_runs_the_guides_program_as_typescript_as_javascript_and_with_require(shell, folder):
    tsc = typescript_library.built().parent / "node_modules/.bin/tsc"
    text = _block("ts", "TypeScript")
    (folder / "shipments.mts").write_text(text)
    assert shell(_block("sh", "TypeScript")).endswith(_block("text", "Python"))

    first_line, rest = text.split("\n", 1)
    required = re.sub("import (.*) from (.*);", r"const \1 = require(\2);", first_line)
    (folder / "shipments.mjs").write_text(text)
    (folder / "shipments.cjs").write_text(f"{required} (async () => {{ {rest} }})();")
    for name in ("shipments.mjs", "shipments.cjs"):
        assert shell(f"node {name}") == _block("text", "Python")

    (folder / "create.mts").write_text(_block("ts", "Other calls", "docs/reference/libraries.md"))
    assert "returns" in shell('node create.mts; "$ANABRANCH_BIN" stream ls')
    (folder / "jobs.test.mts").write_text(_block("ts", "Test with Node.js", "docs/guides/local-development.md"))
    assert "# pass 1\n" in shell("node --test --test-reporter=tap jobs.test.mts")

    (folder / "wrong.mts").write_text(f"{first_line}\n// @ts-expect-error\nnew Producer('shipments').put(1, 2);\n")
    shell(f"{tsc} --noEmit --strict --module nodenext --target esnext *.mts")
