"""The wheel's fixture in a user's suite, and its platform tag. test_packages.py checks the wheel of a whole build."""

import json
import platform
import shutil
import signal
import subprocess
import sys
import sysconfig
from pathlib import Path

import node as nodes
import programs
import pytest
from cluster import free_address
from packaging.utils import parse_wheel_filename

CXX = """
#include <condition_variable>
#include <mutex>
int main() { std::mutex m; std::unique_lock<std::mutex> lock(m); std::condition_variable().wait(lock); }
"""


def _pack(binary, folder, version="1.2.3", check=True):
    files = folder / "files"
    files.mkdir()
    (files / "anabranch").symlink_to(Path(binary).resolve())
    for name in ("LICENSE", "NOTICE", "THIRD-PARTY-LICENSES"):
        (files / name).touch()
    return programs.run(programs.ROOT / "deploy/packages/wheel/pack.py", version, files, folder, check=check)


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    folder = tmp_path_factory.mktemp("wheel")
    _pack(nodes.binary(), folder)
    [wheel] = folder.glob("*.whl")
    return wheel


@pytest.fixture(scope="module")
def python(wheel):
    """The interpreter of a new environment with the wheel. It borrows pytest and boto3 from ours."""
    environment = wheel.parent / "venv"
    programs.run(sys.executable, "-m", "venv", "--without-pip", environment)
    python = environment / "bin/python"
    programs.run(sys.executable, "-m", "pip", "--python", python, "install", "--no-index", wheel)
    [packages] = environment.glob("lib/*/site-packages")
    (packages / "borrowed.pth").write_text(sysconfig.get_path("purelib"))
    return python


def _suite(folder, source, **variables):
    """The options of a process in `folder`, with none of the user's settings, and no `anabranch` on its PATH."""
    (folder / "test_user.py").write_text(source)
    (folder / "tmp").mkdir(exist_ok=True)
    environment = {"HOME": str(folder), "TMPDIR": str(folder / "tmp"), "AWS_EC2_METADATA_DISABLED": "true"}
    return {"cwd": folder, "env": environment | variables}


def _guide_examples():
    page = (programs.ROOT / "docs/guides/local-development.md").read_text()
    section = page.split("\n## Test with pytest\n")[1].split("\n### Without the wheel\n")[0]
    return "\n".join(block.split("```")[0] for block in section.split("```python\n")[1:])


def the_examples_of_the_guide_pass_despite_the_users_settings_and_leave_no_data(python, tmp_path):
    settings = {"AWS_ENDPOINT_URL": "http://127.0.0.1:1", "ANABRANCH_ACCOUNT": "not-digits"}
    done = programs.run(python, "-m", "pytest", "--strict-markers", **_suite(tmp_path, _guide_examples(), **settings))
    assert " 3 passed in " in done.stdout
    assert list((tmp_path / "tmp").iterdir()) == []


def the_fixture_overrides_settings_that_would_lead_a_client_elsewhere(python, tmp_path):
    source = """
import boto3, os, subprocess

def test_it(anabranch):
    kinesis = boto3.client("kinesis")
    assert kinesis.meta.endpoint_url == anabranch.endpoint
    assert kinesis.list_streams()["StreamNames"] == []
    subprocess.run([anabranch.program, "stream", "ls"], check=True)
    assert os.environ["no_proxy"] == "intranet,127.0.0.1"
"""
    settings = {
        "ANABRANCH_PROFILE": "absent",
        "AWS_CREDENTIAL_EXPIRATION": "2020-01-01T00:00:00Z",
        "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "true",
        "AWS_PROFILE": "absent",
        "HTTP_PROXY": f"http://{free_address()}",
        "NO_PROXY": "intranet",
    }
    assert " 1 passed in " in programs.run(python, "-m", "pytest", **_suite(tmp_path, source, **settings)).stdout


def other_fixtures_and_setup_method_use_the_node_of_their_test(python, tmp_path):
    source = """
import boto3, pytest

def endpoint():
    return boto3.client("kinesis", region_name="us-east-1").meta.endpoint_url

@pytest.fixture
def named():
    return endpoint()

@pytest.fixture(autouse=True)
def automatic():
    return endpoint()

def test_fixtures(named, automatic, anabranch):
    assert named == automatic == anabranch.endpoint

@pytest.mark.usefixtures("anabranch")
class TestClass:
    def setup_method(self):
        self.endpoint = endpoint()

    def test_setup(self, request):
        assert self.endpoint == request.getfixturevalue("anabranch").endpoint

@pytest.mark.anabranch("--stream", "jobs:1")
def test_only_the_marker(named):
    assert named != "http://127.0.0.1:1"
    assert boto3.client("kinesis").list_streams()["StreamNames"] == ["jobs"]

def test_without(named):
    assert named == "http://127.0.0.1:1"
"""
    options = _suite(tmp_path, source, AWS_ENDPOINT_URL="http://127.0.0.1:1")
    assert " 4 passed in " in programs.run(python, "-m", "pytest", **options).stdout


def fixtures_of_any_scope_use_the_node_of_the_session_and_a_test_can_still_have_its_own(python, tmp_path):
    source = """
import boto3, pytest

def endpoint():
    return boto3.client("kinesis", region_name="us-east-1").meta.endpoint_url

@pytest.fixture(scope="session")
def early():
    return endpoint()

def test_own(early, anabranch):
    assert endpoint() == anabranch.endpoint != early

def test_shared(early, anabranch_session):
    assert endpoint() == anabranch_session.endpoint == early
"""
    options = _suite(tmp_path, source, AWS_ENDPOINT_URL="http://127.0.0.1:1")
    assert " 2 passed in " in programs.run(python, "-m", "pytest", **options).stdout
    assert list((tmp_path / "tmp").iterdir()) == []


def a_keyword_argument_of_the_marker_fails_the_test(python, tmp_path):
    source = 'import pytest\n@pytest.mark.anabranch(stream="jobs:1")\ndef test_it(anabranch): pass\n'
    done = programs.run(python, "-m", "pytest", check=False, **_suite(tmp_path, source))
    assert done.returncode == 1 and "takes no keyword arguments, but got stream" in done.stdout


def each_test_gets_an_empty_node_and_later_tests_get_their_settings_back(python, tmp_path):
    source = """
import os, subprocess, pytest

BEFORE = dict(os.environ)

@pytest.mark.parametrize("turn", range(2))
def test_with(anabranch, turn):
    import boto3
    kinesis = boto3.client("kinesis")
    assert kinesis.meta.endpoint_url == anabranch.endpoint
    assert kinesis.list_streams()["StreamNames"] == []
    kinesis.create_stream(StreamName="jobs", ShardCount=1)
    assert b"jobs" in subprocess.check_output([anabranch.program, "stream", "ls"])

def test_without():
    import boto3
    assert {name: value for name, value in os.environ.items() if name != "PYTEST_CURRENT_TEST"} == BEFORE
    assert boto3._get_default_session().get_credentials().access_key == "own"
    with pytest.raises(ChildProcessError):
        os.waitpid(-1, os.WNOHANG)

def test_with_again(anabranch):
    import boto3
    assert boto3._get_default_session().get_credentials().access_key == "any"
"""
    options = _suite(tmp_path, source, AWS_ACCESS_KEY_ID="own", AWS_SECRET_ACCESS_KEY="own")
    assert " 4 passed in " in programs.run(python, "-m", "pytest", **options).stdout


def a_suite_that_does_not_request_the_fixture_loads_only_the_plugin(python, tmp_path):
    source = """
import json, os, sys, threading

def test_report(request):
    state = {"variables": dict(os.environ), "threads": threading.active_count()}
    state["fixtures"] = [name for name in request.fixturenames if not name.startswith("_anabranch_")]
    with open("state.json", "w") as file:
        json.dump([sorted(sys.modules), state], file)
"""

    def report(*arguments):
        programs.run(python, "-m", "pytest", *arguments, **_suite(tmp_path, source, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1"))
        modules, state = json.loads((tmp_path / "state.json").read_text())
        return set(modules), state

    modules, state = report()
    assert report("-p", "anabranch") == (modules | {"pytest_anabranch"}, state)


def a_node_that_cannot_start_fails_the_test_with_its_error(python, tmp_path):
    source = 'import pytest\n@pytest.mark.anabranch("--account", "not-digits")\ndef test_it(anabranch): pass\n'
    done = programs.run(python, "-m", "pytest", check=False, **_suite(tmp_path, source))
    assert done.returncode == 1 and "anabranch exited with code 2 before it was ready" in done.stdout
    assert "invalid value 'not-digits'" in done.stdout


@pytest.mark.parametrize("options", [[], ["--nodes", "3"]], ids=["one node", "a cluster"])
def the_nodes_end_with_a_pytest_that_is_killed(python, tmp_path, options):
    source = f"""
import os, signal, pytest

@pytest.mark.anabranch(*{options})
def test_it(anabranch):
    os.kill(os.getpid(), signal.SIGKILL)
"""
    # The nodes share pytest's stderr, so this returns only once they have exited too.
    done = programs.run(python, "-m", "pytest", "--capture=no", check=False, **_suite(tmp_path, source))
    assert done.returncode == -signal.SIGKILL


def a_node_outlives_the_thread_that_started_it(python, tmp_path):
    source = """
import contextlib, os, subprocess, threading
from pytest_anabranch import running_node

def test_it():
    with contextlib.ExitStack() as stack:
        nodes = []
        thread = threading.Thread(target=lambda: nodes.append(stack.enter_context(running_node())))
        thread.start()
        thread.join()
        # The kernel ends the thread a little later.
        while os.path.exists(f"/proc/self/task/{thread.native_id}"):
            os.sched_yield()
        subprocess.run([nodes[0].program, "stream", "ls", "--endpoint", nodes[0].endpoint], check=True)
"""
    assert " 1 passed in " in programs.run(python, "-m", "pytest", **_suite(tmp_path, source)).stdout
    assert list((tmp_path / "tmp").iterdir()) == []


def an_install_into_a_directory_finds_its_binary_and_can_run_a_cluster(wheel, tmp_path):
    programs.run(sys.executable, "-m", "pip", "install", "--no-index", "--target", tmp_path / "packages", wheel)
    source = """
import subprocess, pytest

@pytest.mark.anabranch("--nodes", "3")
def test_it(anabranch):
    assert subprocess.check_output([anabranch.program, "node", "ls"], text=True).count(" active ") == 3
"""
    options = _suite(tmp_path, source, PYTHONPATH=str(tmp_path / "packages"))
    assert " 1 passed in " in programs.run(sys.executable, "-m", "pytest", "test_user.py", **options).stdout


def _compile(folder, source, *options, name="program"):
    subprocess.run(["c++", "-x", "c++", "-", "-o", folder / name, *options], input=source, text=True, check=True)
    return folder / name


def _tag(folder):
    [wheel] = folder.glob("*.whl")
    [tag] = parse_wheel_filename(wheel.name)[3]
    return tag.platform


@pytest.mark.parametrize(
    ("source", "options"),
    [
        pytest.param("int main() {}", [], id="only libc"),
        pytest.param(CXX, [], id="a new libstdc++"),
        pytest.param(CXX, ["-static-libstdc++"], id="a static libstdc++"),
        pytest.param("int main() {}", ["-Wl,-z,pack-relative-relocs"], id="a feature of the loader"),
    ],
)
def auditwheel_confirms_the_tag(tmp_path, source, options):
    _pack(_compile(tmp_path, source, *options), tmp_path)
    assert _tag(tmp_path).startswith("manylinux_")
    assert _tag(tmp_path) == programs.audited_tag(*tmp_path.glob("*.whl"))


def a_binary_with_a_library_of_its_own_gets_no_manylinux_tag(tmp_path):
    _compile(tmp_path, "int own() { return 0; }", "-shared", name="libown.so")
    binary = _compile(tmp_path, "int own(); int main() { return own(); }", f"-L{tmp_path}", "-lown")
    assert "not portable, because its binary needs libown.so" in _pack(binary, tmp_path).stderr
    assert _tag(tmp_path) == f"linux_{platform.machine()}" == programs.audited_tag(*tmp_path.glob("*.whl"))


@pytest.mark.parametrize(("version", "expected"), [("1.2.3-rc.1", "1.2.3rc1"), ("1.2.3-beta2", "1.2.3b2")])
def a_pre_release_gets_pythons_spelling(tmp_path, version, expected):
    _pack(shutil.which("true"), tmp_path, version)
    assert len(list(tmp_path.glob(f"anabranch-{expected}-py3-none-*.whl"))) == 1


def a_version_that_python_cannot_express_is_rejected(tmp_path):
    done = _pack(shutil.which("true"), tmp_path, "1.2.3-nightly", check=False)
    assert done.returncode == 1 and "-rc.N" in done.stderr
