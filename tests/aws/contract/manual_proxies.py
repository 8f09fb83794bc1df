"""nginx and HAProxy, with the settings that the manual prints."""

import re
import socket
import subprocess
from contextlib import contextmanager

import programs
from cluster import free_address, wait_until
from driver_programs import require

PROXIES = ["nginx", "haproxy"]


@contextmanager
def manual_proxy(name, apis, folder, idle_timeout="30m", changes=None):
    """Yields the endpoint of a proxy for three nodes. `changes` replaces more parts of the printed settings."""
    address = free_address()
    page = (programs.ROOT / "docs/operations/network.md").read_text()
    [settings] = re.findall(f"```{name}\n(.*?)```", page, re.DOTALL)
    values = {f"node-{number}.example:4567": api.removeprefix("http://") for number, api in enumerate(apis, 1)}
    for printed, value in (values | {"0.0.0.0:4577": address, "30m": idle_timeout} | (changes or {})).items():
        assert printed in settings
        settings = settings.replace(printed, value)

    configure = _nginx if name == "nginx" else _haproxy
    with subprocess.Popen(configure(settings, folder / "proxy.conf")) as process:
        try:
            wait_until(lambda: process.poll() is not None or _listens(address), name)
            assert process.poll() is None, f"{name} has rejected its settings"
            yield f"http://{address}"
        finally:
            process.kill()


def _nginx(settings, file):
    paths = "".join(f"{use}_temp_path temp;" for use in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    process = "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}"
    file.write_text(f"{process} http {{ access_log off; {paths} {settings} }}")
    return [require("nginx"), "-p", file.parent, "-c", file]


def _haproxy(settings, file):
    file.write_text(f"global\n  maxconn 200\n{settings}")
    return [require("haproxy"), "-f", file]


def _listens(address):
    host, port = address.split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0
