"""The Python library with the oldest grpcio and protobuf that it accepts. All other tests use the newest."""

import os
import site
import sys
import tomllib
from pathlib import Path

import programs
import pytest
from programs import ROOT

VERSIONS = "import grpc, google.protobuf as pb; print(f'grpcio=={grpc.__version__} protobuf=={pb.__version__}')"
# The tests generate stubs of their own, and no generator for the oldest protobuf runs in Python 3.15. The misspelling
# is protobuf's.
ACCEPT_NEWER_STUBS = {"TEMORARILY_DISABLE_PROTOBUF_VERSION_CHECK": "true"}
SUITES = {
    "interface": ["libraries", "-k", "python and not oldest and not released and not throttled"],
    "contract": ["contract", "-k", "python", "--tier=fast"],
    "restart": ["contract/test_cluster_contract.py", "-k", "python and rolling_restart"],
}


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    """An interpreter that finds the floors first, and then the packages of this one."""
    project = tomllib.loads((ROOT / "clients/python/pyproject.toml").read_text())["project"]
    floors = [dependency.split(",")[0].replace(">=", "==") for dependency in project["dependencies"]]
    folder = tmp_path_factory.mktemp("oldest")
    programs.run(sys.executable, "-m", "venv", "--without-pip", folder)
    python = folder / "bin/python"
    generator = floors[0].replace("grpcio", "grpcio-tools")
    programs.run(sys.executable, "-m", "pip", "--python", python, "install", "--no-deps", *floors, generator)

    [packages] = folder.glob("lib/*/site-packages")
    Path(packages, "tests.pth").write_text("\n".join(site.getsitepackages()))
    assert programs.run(python, "-c", VERSIONS).stdout.split() == floors
    # The library's own stubs must load while protobuf checks their version.
    programs.run(python, "-c", "import anabranch_client", cwd=ROOT / "clients/python")
    return python


@pytest.mark.slow
@pytest.mark.parametrize("suite", SUITES)
def the_tests_of_the_python_library_pass(python, suite, tmp_path):
    options = ["-q", "-p", "no:cacheprovider", "--basetemp", tmp_path / "tests"]
    variables = os.environ | ACCEPT_NEWER_STUBS
    print(programs.run(python, "-m", "pytest", *options, *SUITES[suite], cwd=ROOT / "tests/aws", env=variables).stdout)
