"""Follows docs/operations/kubernetes.md, by running its commands as they are written."""

import json
import os
import re
import tomllib
from pathlib import Path
from urllib.parse import urlsplit

import programs
import seaweed
import yaml
from authorities import Authority
from node import binary, clean_environment

PAGE = programs.ROOT / "docs/operations/kubernetes.md"
HOST = "streams.example.com"


class Site:
    def __init__(self, release, folder, store_url):
        self.release = release
        self.folder = folder
        self.store_url = store_url
        self.authorities = [Authority(folder, name) for name in ("first", "second")]
        self.issue(0)

        kubeconfig = folder / "kubeconfig"
        kubeconfig.touch(mode=0o600)
        kubeconfig.write_text(release.kubectl("config", "view", "--flatten"))
        path = [str(Path(program).parent) for program in (binary(), programs.helm())] + [os.environ["PATH"]]
        own = {"KUBECONFIG": str(kubeconfig), "CHART": str(programs.CHART), "PATH": os.pathsep.join(path)}
        self.environment = clean_environment() | own
        self.shell(f"kubectl config set-context --current --namespace {release.namespace}")

        # Six pods must fit on three small machines, and the test needs a route to them.
        self.values = {key: release.values[key] for key in ("image", "resources", "volume", "service")}
        self.values["antiAffinity"] = "preferred"
        if "prometheusrules" not in release.kubectl("api-resources", "--api-group=monitoring.coreos.com"):
            self.values["monitoring"] = {"serviceMonitor": False, "prometheusRule": False}

    def issue(self, nth):
        """Writes a certificate of that authority. `ca.crt` also has the earlier ones."""
        self.authorities[nth].issue(self.folder / "tls", f"DNS:{HOST}", usages="serverAuth")
        (self.folder / "ca.crt").write_text("".join(one.certificate.read_text() for one in self.authorities[: nth + 1]))

    def shell(self, script):
        return programs.run("bash", "-euo", "pipefail", "-c", script, cwd=self.folder, env=self.environment).stdout

    def blocks(self, heading):
        """The code below a heading, with the test's object store."""
        section = PAGE.read_text().split(f"\n### {heading}\n")[1].split("\n##")[0]
        section = section.replace("STORE_KEY", seaweed.ACCESS_KEY).replace("STORE_SECRET", seaweed.SECRET_KEY)
        section = section.replace("https://store.example.com", self.store_url)
        section = section.replace("s3://records/", f"s3://{seaweed.BUCKET}/records/")
        return "".join(re.findall(r"```\w+\n(.*?)```", section, re.DOTALL))

    def follow(self, heading):
        return self.shell(self.blocks(heading))

    def install(self, **changes):
        self.values |= changes
        site = yaml.safe_load(self.blocks("2. Describe your site")) | self.values
        (self.folder / "site.yaml").write_text(json.dumps(site))
        return self.follow("3. Install")

    def address(self):
        """The host and the port at which the test reaches the Service."""
        url = urlsplit(self.release.endpoint("tls"))
        return url.hostname, url.port

    def keys(self):
        """Those of the application."""
        [key] = tomllib.loads((self.folder / "users.toml").read_text())["users"][0]["keys"]
        return key["access_key"], key["secret_key"]
