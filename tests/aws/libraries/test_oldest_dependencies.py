"""The Python library with the oldest grpcio and protobuf that it accepts. All other tests use the newest."""

import os
import site
import sys
import tomllib
from pathlib import Path

import programs
import pytest
from programs import ROOT

# The tests generate stubs of their own, and this is the last generator for protobuf 4.
GENERATOR = "grpcio-tools==1.62.3"
VERSIONS = "import grpc, google.protobuf as pb; print(f'grpcio=={grpc.__version__} protobuf=={pb.__version__}')"
SUITES = {
    "interface": ["libraries", "-k", "python and not oldest and not released and not throttled"],
    "contract": ["contract", "-k", "python", "--tier=fast"],
    "restart": ["contract/test_cluster_contract.py", "-k", "python and rolling_restart"],
}


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    """An interpreter that finds the floors first, and then the packages of this one."""
    if sys.version_info >= (3, 13):
        pytest.skip("the oldest grpcio has no wheel for this Python: run the tests with 3.11 or 3.12")
    project = tomllib.loads((ROOT / "clients/python/pyproject.toml").read_text())["project"]
    floors = [dependency.split(",")[0].replace(">=", "==") for dependency in project["dependencies"]]
    folder = tmp_path_factory.mktemp("oldest")
    programs.run(sys.executable, "-m", "venv", "--without-pip", folder)
    python = folder / "bin/python"
    programs.run(sys.executable, "-m", "pip", "--python", python, "install", *floors, GENERATOR, "setuptools<81")

    [packages] = folder.glob("lib/*/site-packages")
    Path(packages, "tests.pth").write_text("\n".join(site.getsitepackages()))
    assert programs.run(python, "-c", VERSIONS).stdout.split() == floors
    return python


@pytest.mark.slow
@pytest.mark.parametrize("suite", SUITES)
def the_tests_of_the_python_library_pass(python, suite, tmp_path):
    options = ["-q", "-p", "no:cacheprovider", "--basetemp", tmp_path / "tests"]
    # grpcio 1.65 logs its own start.
    variables = os.environ | {"GRPC_VERBOSITY": "ERROR"}
    print(programs.run(python, "-m", "pytest", *options, *SUITES[suite], cwd=ROOT / "tests/aws", env=variables).stdout)
