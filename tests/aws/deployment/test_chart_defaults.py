"""The chart's defaults that decide where plaintext travels, and what counts as a failure domain."""

from typing import Any

import pytest
from deployment.test_chart import OWN_SECRETS, _config, _pods, _render


def _node_variables(objects: dict[str, Any]) -> dict[str, Any]:
    [container] = _pods(objects)["StatefulSet/anabranch"]["spec"]["containers"]
    return {each["name"]: each.get("value") or each["valueFrom"] for each in container["env"]}


@pytest.mark.parametrize(
    ("service", "ports"),
    [
        ({}, [4567, 4568]),
        ({"type": "NodePort"}, [4567, 4568]),
        ({"type": "LoadBalancer"}, [4568]),
        ({"type": "LoadBalancer", "plaintext": True}, [4567, 4568]),
        ({"plaintext": False}, [4568]),
    ],
)
def a_load_balancer_has_the_plaintext_port_only_on_request(service, ports):
    objects = _render(OWN_SECRETS | {"service": service})
    assert [port["port"] for port in objects["Service/anabranch"]["spec"]["ports"]] == ports
    name = "anabranch" if 4567 in ports else "anabranch-internal"
    assert objects[f"Service/{name}"]["spec"]["ports"][0]["port"] == 4567
    [test] = objects["Pod/anabranch-test"]["spec"]["containers"]
    assert test["env"][0]["value"] == f"http://{name}.ns.svc.cluster.local:4567"


@pytest.mark.parametrize("mode", ["disabled", "accept", "prefer", "require"])
def only_the_disabled_peer_mode_turns_encryption_off_and_no_file_has_a_new_key(mode):
    objects = _render(OWN_SECRETS | {"tls": OWN_SECRETS["tls"] | {"peerMode": mode}})
    variables = _node_variables(objects)
    assert variables.get("ANABRANCH_SERVER_CLUSTER_ENCRYPT") == ("false" if mode == "disabled" else None)
    assert variables["ANABRANCH_SERVER_CLUSTER_MACHINE"] == {"fieldRef": {"fieldPath": "spec.nodeName"}}
    assert "cluster.encrypt" not in _config(objects) and "cluster.machine" not in _config(objects)
