"""The numbered steps of docs/operations/cluster.md work as written.

Each machine is a set of namespaces, with its own address, host name, users, `/etc` and `/var/lib`. So the commands and
files of the page need no change.
"""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
from pathlib import Path

import network as networks
import node as nodes
import programs
import pytest

PAGE = programs.ROOT / "docs/operations/cluster.md"
WORKSTATION = 4
HOSTS = {1: "node-1.example", 2: "node-2.example", 3: "node-3.example", WORKSTATION: "workstation"}


def _blocks(step, language="sh"):
    section = PAGE.read_text().split(f"\n## {step}. ")[1].split("\n## ")[0]
    return re.findall(f"```{language}\n(.*?)```", section, re.DOTALL)


def _install(local):
    """Fills a `/usr/local`. A development binary also has libraries in places that only root can read."""
    (local / "bin").mkdir(parents=True)
    (local / "lib").mkdir()
    shutil.copy(nodes.binary(), local / "bin/anabranch")
    for library in re.findall(r"=> (/\S+)", programs.run("ldd", nodes.binary()).stdout):
        if not library.startswith(("/lib", "/usr/lib")):
            shutil.copy(library, local / "lib")
    programs.run("chmod", "-R", "a+rX", local)


def _write_etc(etc, network):
    """A new system, whose only user is root."""
    hosts = [f"{network.address(networks.CLIENTS, place)} {name}\n" for place, name in HOSTS.items()]
    files = {
        "hosts": "".join(["127.0.0.1 localhost\n", *hosts]),
        "passwd": "root:x:0:0::/:/bin/sh\n",
        "group": "root:x:0:\n",
        "pam.d/runuser": "auth sufficient pam_rootok.so\nsession required pam_permit.so\n",
    }
    (etc / "pam.d").mkdir(parents=True)
    for name, text in files.items():
        (etc / name).write_text(text)
    (etc / "ssl").mkdir()
    for name in ("ld.so.cache", "ssl/openssl.cnf"):
        shutil.copy(Path("/etc") / name, etc / name)


class _Machine:
    def __init__(self, network, place, folder, local):
        self.home = folder / "home"
        for name in ("home", "state", "log"):
            (folder / name).mkdir(parents=True)
        _write_etc(folder / "etc", network)

        mounts = {folder / "etc": "/etc", folder / "state": "/var/lib", folder / "log": "/var/log"}
        mounts |= {local: "/usr/local"} if place != WORKSTATION else {}
        setup = [f"mount --bind {source} {target}" for source, target in mounts.items()]
        self.setup = "\n".join([f"hostname {HOSTS[place]}", *setup, ""])
        self.shell = [*network.command_at(place), "unshare", "--mount", "--uts", "bash", "-euc"]

        # The workstation's AWS CLI may need the real /usr/local.
        own = [str(local / "bin"), str(Path(sys.executable).parent)] if place == WORKSTATION else ["/usr/local/bin"]
        self.environment = {
            "PATH": os.pathsep.join([*own, "/usr/sbin", "/usr/bin", "/sbin", "/bin"]),
            "LD_LIBRARY_PATH": "/usr/local/lib",
            "HOME": str(self.home),
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def run(self, script, check=True):
        return programs.run(*self.shell, self.setup + script, cwd=self.home, env=self.environment, check=check)

    @contextlib.contextmanager
    def start(self, script, **streams):
        """Yields the leader of a new process group."""
        options = {"cwd": self.home, "env": self.environment, "text": True, "start_new_session": True, **streams}
        with subprocess.Popen([*self.shell, self.setup + script], stdout=subprocess.PIPE, **options) as process:
            watchdog = threading.Timer(programs.SECONDS_MAX, _kill, [process])
            watchdog.start()
            try:
                yield process
            finally:
                watchdog.cancel()
                _kill(process)


def _kill(process):
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)


@pytest.fixture
def machines(tmp_path):
    if reason := networks.lacking():
        pytest.skip(reason)
    _install(tmp_path / "local")
    with networks.Network(len(HOSTS)) as network:
        yield [_Machine(network, place, tmp_path / name, tmp_path / "local") for place, name in HOSTS.items()]


def the_page_starts_a_secure_cluster_that_passes_bench_through_a_kill(machines):
    *servers, own = machines
    own.run("".join(_blocks(2)))
    [configuration] = _blocks(3, "toml")
    [check, start] = _blocks(4)
    unit = (programs.ROOT / "deploy/systemd/anabranch.service").read_text()
    assert f"ExecStart=/usr/local/bin/{start.split(' -- ')[1]}" in unit

    for number, machine in enumerate(servers, 1):
        copy = shutil.copytree(own.home / "my-cluster/node", machine.home / "node")
        (copy / "node.toml").write_text(configuration.replace("rack-1", f"rack-{number}"))
        assert machine.run("".join([*_blocks(1), check])).stderr == ""

    with contextlib.ExitStack() as running:
        processes = [running.enter_context(machine.start(start)) for machine in servers]
        for process in processes:
            assert process.stdout.readline().startswith("anabranch ready ")

        checked = own.run("".join(["cd my-cluster\n", *_blocks(5), *_blocks(6)]))
        assert sorted(re.findall(r" active +(\S+) ", checked.stdout)) == ["rack-1", "rack-2", "rack-3"]
        assert "warning" not in checked.stdout + checked.stderr

        exports = "".join(["cd my-cluster\n", *re.findall("^export .*\n", _blocks(5)[0], re.MULTILINE)])
        # Python verifies this strictly.
        own.run(exports + "openssl verify -x509_strict -CAfile ca.crt node/tls.crt")
        [create] = _blocks(6)
        for script, error in [
            (create.replace("shop-orders", "other"), "not authorized"),
            (create.replace("shop.secret", "admin.secret"), "InvalidSignatureException"),
            (create.replace("https://node-1.example:4568", "http://node-1.example:4567"), "TLS"),
        ]:
            assert error in own.run(exports + script, check=False).stderr
        peer = own.run("openssl s_client -connect node-1.example:4569 </dev/null", check=False)
        assert "TLSv1.3" in peer.stdout

        # With `bash -e`, exit code 0 means that both runs passed.
        bench = running.enter_context(own.start(exports + "".join(_blocks(7)), stderr=subprocess.STDOUT))
        output = [bench.stdout.readline() for _ in range(5)]
        _kill(processes[0])
        output += bench.stdout.readlines()
        print(*output, sep="")
        assert bench.wait() == 0
