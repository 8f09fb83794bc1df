"""The chart's values for production, with the site of the manual. tests/kubernetes installs them."""

import re
import tomllib

import programs
import pytest
import yaml
from authorities import Authority
from cluster import free_address
from deployment.test_chart import _config, _config_maps, _helm, _job, _pods, _render, _run
from tls_server import REGION, TlsServer

PAGE = programs.ROOT / "docs/operations/kubernetes-production.md"


def _merged(old, new):
    if not isinstance(old, dict):
        return new
    return old | {key: _merged(old.get(key), value) for key, value in new.items()}


def _values(**changes):
    production = yaml.safe_load((programs.CHART / "values-production.yaml").read_text())
    site = yaml.safe_load(re.search("```yaml\n(.*?)```", PAGE.read_text(), re.DOTALL)[1])
    own = {"config": {"region": REGION}, "tls": {"existingSecret": "peers"}}
    return _merged(_merged(_merged(production, site), own), changes)


def _files(server, secret):
    keys = {"access-key": "admin", "secret-key": "first"}
    other = {"ca.crt": Authority(server.folder, "other").certificate.read_text()}
    return {"anabranch-keys": keys, "anabranch-certificate": other} | {secret: {"ca.crt": server.bundle.read_text()}}


def clients_and_peers_have_their_own_secrets_and_only_nodes_get_a_private_key():
    objects = _render(_values())
    config = tomllib.loads(_config(objects))
    pods = _pods(objects)
    node = pods["StatefulSet/anabranch"]["spec"]
    secrets = {volume["name"]: volume.get("secret", {}).get("secretName") for volume in node["volumes"]}
    keys = {f"{mount['mountPath']}/tls.key": mount["name"] for mount in node["containers"][0]["volumeMounts"]}
    assert secrets[keys[config["tls"]["key"]]] == "anabranch-certificate"
    assert secrets[keys[config["cluster"]["tls"]["key"]]] == "peers"
    with_key = {name for name, pod in pods.items() if "tls.key" in str(pod)}
    assert with_key == {"StatefulSet/anabranch", "Job/anabranch-config-check"}
    assert node["topologySpreadConstraints"][0]["minDomains"] == 3


def jobs_verify_a_certificate_that_names_only_a_public_host(tmp_path):
    with TlsServer(tmp_path, "DNS:streams.example.com") as server:
        files = _files(server, "anabranch-certificate")
        done = _run(_job(_render(_values()), "streams"), files, tmp_path / "right", server.tls)
        assert "orders" in done.stdout, done.stderr
        wrong = _job(_render(_values(tls={"clientName": "other.example.com"})), "streams")
        assert "not valid for name" in _run(wrong, files, tmp_path / "wrong", server.tls).stderr


def the_hook_of_a_switch_reaches_a_pod_with_the_installed_certificate_while_the_service_is_empty(tmp_path):
    hook = _job(_render(_values(configCheck=False)), "scale-in")
    endpoints = hook["spec"]["template"]["spec"]["containers"][0]["env"][0]["value"].split(",")
    pods = [f"anabranch-{ordinal}.anabranch-nodes" for ordinal in range(3)]
    assert endpoints == [f"https://{host}.ns.svc.cluster.local:4568" for host in ["anabranch", *pods]]

    installed = _config_maps(_render(_values(tls={"clientSecret": "", "clientName": ""})))
    with TlsServer(tmp_path, "DNS:localhost") as server:
        service = f"https://{free_address()}".replace("127.0.0.1", "localhost")
        done = _run(hook, installed | _files(server, "peers"), tmp_path / "hook", f"{service},{server.tls}")
    assert done.returncode == 0 and f"the response is from {server.tls}" in done.stderr, done.stderr


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({}, "has no ca.crt"),
        ({"tls": {"clientSecret": ""}}, "set that too"),
        ({"tls": {"clientIsPublic": True}, "config": {"tier": {"location": ""}}}, "location"),
    ],
)
def a_missing_setting_is_named_before_any_pod_changes(changes, text):
    name = {"name": "anabranch-certificate"}
    public = {"apiVersion": "v1", "kind": "Secret", "metadata": name, "data": {"tls.crt": "", "tls.key": ""}}
    assert text in _helm("template", "anabranch", values=_values(**changes), live=[public], check=False).stderr


def a_variable_of_the_site_does_not_remove_the_key_of_the_tier():
    pods = _pods(_render(_values(extraEnv=[{"name": "OWN", "value": "1"}])))
    variables = {one["name"]: one for one in pods["StatefulSet/anabranch"]["spec"]["containers"][0]["env"]}
    secret = variables["ANABRANCH_SERVER_TIER_SECRET_KEY"]["valueFrom"]["secretKeyRef"]
    assert "OWN" in variables and secret == {"name": "anabranch-tier-store", "key": "secret-key"}
    with_key = {name for name, pod in pods.items() if "anabranch-tier-store" in str(pod)}
    assert with_key == {"StatefulSet/anabranch", "Job/anabranch-config-check"}


def a_public_certificate_needs_no_ca_file():
    assert "ANABRANCH_CA_FILE" not in str(_pods(_render(_values(tls={"clientIsPublic": True}))))
