"""The Helm chart, rendered without a cluster. tests/kubernetes installs it."""

import base64
import functools
import json
import os
import re
import tomllib

import node as nodes
import programs
import pytest
import yaml

# Generating a certificate takes most of a rendering's time.
OWN_SECRETS = {"existingSecret": "own", "tls": {"existingSecret": "own-tls"}}
S3 = {"location": "s3://bucket/prefix", "endpoint": "https://s3.example", "region": "home", "existingSecret": "store"}
EVERYTHING = {
    "topology": "separate",
    "replicas": 5,
    "gateway": {"maxReplicas": 6},
    "config": {"groups": 8, "limits": "off", "memory": {"budget_bytes": 402653184}},
    "usersSecret": "users",
    "tls": {"issuerRef": {"name": "internal"}, "extraNames": ["streams.example"]},
    "networkPolicy": {"from": [{"podSelector": {"matchLabels": {"app": "shop"}}}]},
    "monitoring": {"serviceMonitor": True, "prometheusRule": True, "dashboards": True, "labels": {"team": "a"}},
    "antiAffinity": "required",
    "backup": {"enabled": True, "keep": 7, "s3": S3, "serviceAccountName": "backups"},
}


def _helm(*arguments, values, check=True):
    command = [programs.helm(), *arguments, programs.CHART, "--namespace", "ns", "--values", "-"]
    return programs.run(*command, input=json.dumps(values), env=os.environ | {"KUBECONFIG": os.devnull}, check=check)


@functools.cache
def _rendered(values, release):
    return _helm("template", release, values=json.loads(values)).stdout


def _render(values, release="anabranch"):
    """The rendered objects, by "Kind/name"."""
    documents = list(filter(None, yaml.safe_load_all(_rendered(json.dumps(values), release))))
    objects = {f"{each['kind']}/{each['metadata']['name']}": each for each in documents}
    assert len(objects) == len(documents)
    return objects


def _pods(objects):
    """The pod templates, by the key of their object."""
    pods = {key: each for key, each in objects.items() if each["kind"] == "Pod"}
    specs = {key: each.get("spec", {}) for key, each in objects.items()}
    specs |= {key: spec["jobTemplate"]["spec"] for key, spec in specs.items() if "jobTemplate" in spec}
    return pods | {key: spec["template"] for key, spec in specs.items() if "template" in spec}


def _selected(objects, labels):
    return {key for key, pod in _pods(objects).items() if labels.items() <= pod["metadata"]["labels"].items()}


def _config(objects):
    return objects["ConfigMap/anabranch"]["data"]["node.toml"]


def _secret(objects, name):
    return {key: base64.b64decode(value).decode() for key, value in objects[f"Secret/{name}"]["data"].items()}


def _mount(pod, files, root):
    """Writes the pod's volumes below `root`, as the kubelet would. `files` has the contents of each source."""
    volumes = {volume["name"]: volume for volume in pod["spec"]["volumes"]}
    for mount in pod["spec"]["containers"][0]["volumeMounts"]:
        folder = root / mount["mountPath"].lstrip("/")
        folder.mkdir(parents=True)
        volume = volumes.get(mount["name"], {})
        for item in volume.get("secret", {}).get("items", []):
            (folder / item["path"]).touch(mode=0o600)
            (folder / item["path"]).write_text(files[volume["secret"]["secretName"]][item["key"]])


def _variables(container, files, pod_name):
    """The container's variables, resolved as the kubelet would for a pod without a zone label."""
    fields = {"metadata.name": pod_name, "status.podIP": "127.0.0.1"}
    variables = {}
    for each in container["env"]:
        if "value" in each:
            value = re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], each["value"])
        elif secret := each["valueFrom"].get("secretKeyRef"):
            if secret.get("optional") and secret["key"] not in files[secret["name"]]:
                continue
            value = files[secret["name"]][secret["key"]]
        else:
            value = fields.get(each["valueFrom"]["fieldRef"]["fieldPath"], "")
        variables[each["name"]] = value
    return variables


@pytest.mark.parametrize("values", [OWN_SECRETS, EVERYTHING], ids=["combined", "everything"])
def the_chart_passes_helm_lint(values):
    assert "0 chart(s) failed" in _helm("lint", "--strict", values=values).stdout


@pytest.mark.parametrize("values", [{}, EVERYTHING], ids=["defaults", "everything"])
def the_binary_accepts_the_configuration_of_every_pod(values, tmp_path):
    objects = _render(values)
    files = {name: _secret(_render({}), name) for name in ("anabranch", "anabranch-tls")}
    files["users"] = {"users.toml": '[[users]]\nname = "shop"\nkeys = [{ access_key = "SHOP", secret_key = "s" }]\n'}
    servers = {key: pod for key, pod in _pods(objects).items() if pod["spec"]["containers"][0]["args"][0] == "server"}
    assert servers
    for key, pod in servers.items():
        name = key.split("/")[1]
        root, [container] = tmp_path / name, pod["spec"]["containers"]
        _mount(pod, files, root)
        options = dict(option.split("=") for option in container["args"][1:])
        config = root / options["--config"].lstrip("/")
        config.write_text(_config(objects).replace('"/', f'"{root}/'))
        # The pod with ordinal 4 is not in the node list.
        for ordinal in (0, 4):
            variables = _variables(container, files, f"{name}-{ordinal}")
            variables["ANABRANCH_SERVER_ROLES"] = options.get("--roles", "")
            environment = nodes.clean_environment() | variables
            programs.run(nodes.binary(), "config", "check", "--config", config, env=environment)


def config_values_keep_their_types_next_to_the_charts_own_keys():
    config = tomllib.loads(_config(_render(EVERYTHING)))
    assert repr([config["groups"], config["limits"], config["memory"]]) == "[8, 'off', {'budget_bytes': 402653184}]"
    hosts = [address.split(".")[0] for address in config["cluster"]["nodes"]]
    assert hosts == [f"anabranch-{role}-{ordinal}" for role in ("metadata", "storage") for ordinal in range(3)]


def scaling_restarts_no_pod_and_a_new_configuration_does():
    def template(**values):
        return _pods(_render(OWN_SECRETS | values))["StatefulSet/anabranch"]

    assert template(replicas=5) == template()
    assert template(config={"limits": "off"}) != template()


def clients_reach_only_gateways_and_each_workload_has_its_own_budget():
    objects = _render(EVERYTHING)
    workloads = {"Deployment/anabranch-gateway", "StatefulSet/anabranch-metadata", "StatefulSet/anabranch-storage"}
    assert _selected(objects, objects["Service/anabranch"]["spec"]["selector"]) == {"Deployment/anabranch-gateway"}
    assert _selected(objects, objects["Service/anabranch-nodes"]["spec"]["selector"]) == workloads
    for key in workloads:
        budget = objects[f"PodDisruptionBudget/{key.split('/')[1]}"]["spec"]
        assert (_selected(objects, budget["selector"]["matchLabels"]), budget["maxUnavailable"]) == ({key}, 1)
    assert "replicas" not in objects["Deployment/anabranch-gateway"]["spec"], "the autoscaler owns it"


def the_network_policy_opens_the_peer_port_to_nodes_and_the_api_to_the_hooks():
    objects = _render(EVERYTHING)
    policy = objects["NetworkPolicy/anabranch"]["spec"]

    def allowed(port):
        peers = [peer for rule in policy["ingress"] if {"port": port} in rule["ports"] for peer in rule["from"]]
        return set().union(*(_selected(objects, peer["podSelector"]["matchLabels"]) for peer in peers))

    commands = {"Job/anabranch-scale-in", "Pod/anabranch-test", "CronJob/anabranch-backup"}
    assert allowed(4567) == allowed(4568) == set(_pods(objects)) > commands
    assert allowed(4569) == set(_pods(objects)) - commands


def every_pod_meets_the_restricted_standard():
    for key, pod in _pods(_render(EVERYTHING)).items():
        security = pod["spec"]["securityContext"]
        assert security["runAsNonRoot"] and security["seccompProfile"] == {"type": "RuntimeDefault"}, key
        for container in pod["spec"]["containers"]:
            assert container["securityContext"] == {
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": True,
                "capabilities": {"drop": ["ALL"]},
            }


def the_scale_in_hook_keeps_the_new_count_and_calls_a_pod_that_stays():
    job = _render(EVERYTHING)["Job/anabranch-scale-in"]
    [container] = job["spec"]["template"]["spec"]["containers"]
    assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-rollback,pre-upgrade"
    assert container["args"][:4] == ["node", "scale-in", "anabranch-storage", "--keep=5"]
    assert container["env"][0]["value"].startswith("http://anabranch-storage-0.anabranch-nodes.ns.svc.")


def the_backup_job_is_optional_and_gets_the_keys_of_the_cluster_and_the_store():
    assert "CronJob/anabranch-backup" not in _render(OWN_SECRETS)
    objects = _render(EVERYTHING)
    assert objects["CronJob/anabranch-backup"]["spec"]["concurrencyPolicy"] == "Forbid"
    pod = _pods(objects)["CronJob/anabranch-backup"]["spec"]
    [container] = pod["containers"]
    assert container["args"] == ["backup", "create", "s3://bucket/prefix", "--keep=7"]
    assert pod["serviceAccountName"] == "backups"
    files = {name: {"access-key": f"{name}-id", "secret-key": f"{name}-secret"} for name in ("anabranch", "store")}
    assert _variables(container, files, "backup") == {
        "ANABRANCH_ENDPOINT": "https://anabranch.ns.svc.cluster.local:4568",
        "ANABRANCH_CA_FILE": "/etc/anabranch/tls/ca.crt",
        "AWS_ACCESS_KEY_ID": "anabranch-id",
        "AWS_SECRET_ACCESS_KEY": "anabranch-secret",
        "ANABRANCH_S3_ENDPOINT": "https://s3.example",
        "ANABRANCH_S3_REGION": "home",
        "ANABRANCH_S3_ACCESS_KEY_ID": "store-id",
        "ANABRANCH_S3_SECRET_ACCESS_KEY": "store-secret",
    }
    assert "anabranch.ns.svc.cluster.local" in objects["Certificate/anabranch"]["spec"]["dnsNames"]


def the_backup_job_backs_up_a_node_over_tls_to_its_claim(own_node, tmp_path):
    pod = _pods(_render({"backup": {"enabled": True, "existingClaim": "backups"}}))["CronJob/anabranch-backup"]
    [container] = pod["spec"]["containers"]
    files = {
        "anabranch": {"access-key": "admin", "secret-key": "any"},
        "anabranch-tls": {"ca.crt": (own_node.data_dir / "tls/self-signed.crt").read_text()},
    }
    root = tmp_path / "pod"
    _mount(pod, files, root)
    variables = _variables(container, files, "backup")
    variables |= {"ANABRANCH_ENDPOINT": own_node.tls, "ANABRANCH_CA_FILE": f"{root}{variables['ANABRANCH_CA_FILE']}"}
    arguments = [re.sub("^/", f"{root}/", argument) for argument in container["args"]]
    programs.run(nodes.binary(), *arguments, env=nodes.clean_environment() | variables)

    [claim] = [each["name"] for each in pod["spec"]["volumes"] if "persistentVolumeClaim" in each]
    [folder] = [each["mountPath"] for each in container["volumeMounts"] if each["name"] == claim]
    assert any(path.is_file() for path in (root / folder.lstrip("/")).rglob("*"))


def existing_secrets_replace_the_generated_ones():
    objects = _render(OWN_SECRETS)
    volumes = _pods(objects)["StatefulSet/anabranch"]["spec"]["volumes"]
    assert {volume["secret"]["secretName"] for volume in volumes if "secret" in volume} == {"own", "own-tls"}
    assert not [key for key in objects if key.startswith(("Secret/", "Certificate/"))]


def the_rules_select_the_job_that_the_service_monitor_sets():
    objects = _render(EVERYTHING)
    [job, _] = objects["ServiceMonitor/anabranch"]["spec"]["endpoints"][0]["relabelings"]
    [group] = objects["PrometheusRule/anabranch"]["spec"]["groups"]
    jobs = [set(re.findall(r'job="(.*?)"', rule["expr"])) for rule in group["rules"]]
    assert jobs and all(each == {job["replacement"]} for each in jobs)
    dashboards = objects["ConfigMap/anabranch-dashboards"]["data"].values()
    assert {json.loads(text)["uid"] for text in dashboards} == {"anabranch-cluster", "anabranch-streams"}


def the_age_at_which_a_backup_is_reported_can_be_set():
    objects = _render(OWN_SECRETS | {"monitoring": {"prometheusRule": True, "backupAgeMinutes": 15}})
    [group] = objects["PrometheusRule/anabranch"]["spec"]["groups"]
    [rule] = [rule for rule in group["rules"] if rule["alert"] == "AnabranchBackupTooOld"]
    assert rule["expr"].endswith("> 15 * 60")


def the_longest_release_name_gives_valid_object_names():
    values = OWN_SECRETS | {"topology": "separate", "backup": EVERYTHING["backup"]}
    for each in _render(values, release="r" * 53).values():
        assert len(each["metadata"]["name"]) <= (52 if each["kind"] in ("StatefulSet", "CronJob") else 63)


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ({"replicas": 2}, "replicas"),
        ({"replica": 5}, "replica"),
        ({"config": {"cluster": {"bootstrap": True}}}, "cluster"),
        ({"tls": {"existingSecret": "a", "issuerRef": {"name": "b"}}}, "exclude each other"),
        (OWN_SECRETS | {"topology": "separate", "gateway": {"maxReplicas": 1}}, "gateway.maxReplicas"),
        (OWN_SECRETS | {"backup": {"enabled": True}}, "one destination"),
        (OWN_SECRETS | {"backup": {"enabled": True, "s3": S3, "existingClaim": "a"}}, "one destination"),
        (OWN_SECRETS | {"backup": {"enabled": True, "s3": {"location": "s3://a"}}}, "backup.s3.existingSecret"),
        ({"backup": {"s3": {"location": "bucket/prefix"}}}, "location"),
    ],
)
def invalid_values_are_rejected_by_name(values, named):
    done = _helm("template", "anabranch", values=values, check=False)
    assert done.returncode != 0 and named in done.stderr, done.stderr


def the_readme_lists_every_value():
    readme = (programs.CHART / "README.md").read_text()

    def undocumented(values, prefix=""):
        for key, value in values.items():
            if f"`{prefix}{key}`" not in readme:
                yield from (
                    undocumented(value, f"{prefix}{key}.") if value and isinstance(value, dict) else [prefix + key]
                )

    assert not list(undocumented(yaml.safe_load((programs.CHART / "values.yaml").read_text())))
