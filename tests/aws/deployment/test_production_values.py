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

PAGE = programs.ROOT / "docs/operations/kubernetes.md"


def _merged(old, new):
    if not isinstance(old, dict):
        return new
    return old | {key: _merged(old.get(key), value) for key, value in new.items()}


def _values(**changes):
    production = yaml.safe_load((programs.CHART / "values-production.yaml").read_text())
    site = yaml.safe_load(re.search("Describe your site.*?```yaml\n(.*?)```", PAGE.read_text(), re.DOTALL)[1])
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
    assert with_key == {"StatefulSet/anabranch"}


def _tier_key_of_the_check(live):
    container = _job(_render(_values(), live=live), "config-check")["spec"]["template"]["spec"]["containers"][0]
    [variable] = [one for one in container["env"] if one["name"] == "ANABRANCH_SERVER_TIER_SECRET_KEY"]
    return variable


def the_check_uses_a_placeholder_only_while_the_secret_of_the_tier_is_missing():
    assert _tier_key_of_the_check([]).keys() == {"name", "value"}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "anabranch-tier-store"}}
    assert _tier_key_of_the_check([secret])["valueFrom"]["secretKeyRef"]["name"] == "anabranch-tier-store"


def a_pod_template_of_the_site_keeps_the_authority_of_the_store():
    container = {"name": "anabranch", "env": [{"name": "TZ", "value": "UTC"}]}
    pods = _pods(_render(_values(podTemplate={"spec": {"containers": [container], "volumes": []}})))
    for name in ("StatefulSet/anabranch", "Deployment/anabranch-backup"):
        pod = pods[name]["spec"]
        assert {"TZ", "SSL_CERT_DIR"} <= {one["name"] for one in pod["containers"][0]["env"]}
        assert "/etc/anabranch/store-ca" in [mount["mountPath"] for mount in pod["containers"][0]["volumeMounts"]]
        assert {"name": "store-ca", "configMap": {"name": "anabranch-store-ca", "optional": True}} in pod["volumes"]


def with_ipv6_nodes_listen_on_it_and_gateways_advertise_their_address_in_brackets():
    objects = _render(_values(ipv6=True, topology="separate"))
    config = tomllib.loads(_config(objects))
    assert [config["listen"], config["tls_listen"], config["cluster"]["peer_listen"]] == [
        f"[::]:{port}" for port in (4567, 4568, 4569)
    ]
    advertised = {"name": "ANABRANCH_SERVER_CLUSTER_ADVERTISE_PEER", "value": "[$(POD_IP)]:4569"}
    assert advertised in _pods(objects)["Deployment/anabranch-gateway"]["spec"]["containers"][0]["env"]


def the_service_takes_a_class_and_protocols_and_the_pods_have_names_for_the_tls_port():
    service = {"type": "LoadBalancer", "loadBalancerClass": "example.com/own", "appProtocols": {"tls": "tcp"}}
    objects = _render(_values(service=service))
    spec = objects["Service/anabranch"]["spec"]
    assert (spec["loadBalancerClass"], spec["ports"][0]["appProtocol"]) == ("example.com/own", "tcp")
    assert [port["port"] for port in objects["Service/anabranch-nodes"]["spec"]["ports"]] == [4567, 4568, 4569]


def a_public_certificate_needs_no_ca_file():
    assert "ANABRANCH_CA_FILE" not in str(_pods(_render(_values(tls={"clientIsPublic": True}))))
