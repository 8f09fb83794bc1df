"""The Helm chart, rendered without a cluster. tests/kubernetes installs it."""

import base64
import functools
import itertools
import json
import os
import re
import shutil
import tempfile
import tomllib

import clients
import cluster as clusters
import kubernetes_api
import node as nodes
import programs
import pytest
import yaml

# Generating a certificate takes most of a rendering's time.
OWN_SECRETS = {"existingSecret": "own", "tls": {"existingSecret": "own-tls"}}
S3 = {"location": "s3://bucket/prefix", "endpoint": "https://s3.example", "region": "home", "existingSecret": "store"}
CHANNELS = {"buckets": ["lake/streams"], "endpoint": "https://s3.example", "access_key": "id", "secret_key": "secret"}
TIER = {"location": "s3://records/tier", "endpoint": "https://s3.example", "access_key": "id", "secret_key": "secret"}
EVERYTHING = {
    "topology": "separate",
    "replicas": 5,
    "gateway": {"maxReplicas": 6},
    "config": {
        "groups": 8,
        "limits": "off",
        "memory": {"budget_bytes": 402653184},
        "channels": CHANNELS,
        "tier": TIER,
    },
    "usersSecret": "users",
    "tls": {"issuerRef": {"name": "internal"}, "extraNames": ["streams.example"]},
    "networkPolicy": {"from": [{"podSelector": {"matchLabels": {"app": "shop"}}}]},
    "monitoring": {"serviceMonitor": True, "prometheusRule": True, "dashboards": True, "labels": {"team": "a"}},
    "antiAffinity": "required",
    "backup": {"enabled": True, "keep": 7, "s3": S3, "serviceAccountName": "backups"},
    "streams": [{"name": "orders", "shards": 3}, {"name": "-clicks", "onDemand": True}, {"name": "logs"}],
}


def _helm(*arguments, values, check=True, live=None, chart=programs.CHART):
    """`live` has the objects of the cluster. With None, Helm reads no cluster."""
    command = [programs.helm(), *arguments, chart, "--namespace", "ns", "--values", "-"]
    if live is not None:
        command += ["--dry-run=server", "--disable-openapi-validation", "--take-ownership"]
    with kubernetes_api.serve(live or [], "ns") as url, tempfile.TemporaryDirectory() as cache:
        environment = os.environ | {"KUBECONFIG": os.devnull, "KUBECACHEDIR": cache, "HELM_KUBEAPISERVER": url}
        return programs.run(*command, input=json.dumps(values), env=environment, check=check)


@functools.cache
def _rendered(values, release, live, chart):
    return _helm("template", release, values=json.loads(values), live=json.loads(live), chart=chart).stdout


def _render(values, release="anabranch", live=(), chart=programs.CHART):
    """The rendered objects, by "Kind/name"."""
    text = _rendered(json.dumps(values), release, json.dumps(live), chart)
    documents = list(filter(None, yaml.load_all(text, yaml.CSafeLoader)))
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


def _config_maps(objects):
    return {each["metadata"]["name"]: each["data"] for each in objects.values() if each["kind"] == "ConfigMap"}


def _mount(pod, files, root):
    """Writes the pod's volumes below `root`, as the kubelet would. `files` has the contents of each source."""
    volumes = {volume["name"]: volume for volume in pod["spec"].get("volumes", [])}
    for mount in pod["spec"]["containers"][0].get("volumeMounts", []):
        folder = root / mount["mountPath"].lstrip("/")
        folder.mkdir(parents=True)
        volume = volumes.get(mount["name"], {})
        for item in volume.get("downwardAPI", {}).get("items", []):
            text = pod["metadata"]["annotations"][item["fieldRef"]["fieldPath"].split("'")[1]]
            (folder / item["path"]).write_text(text.replace('"/', f'"{root}/'))
        secret = volume.get("secret", {})
        if secret.get("optional") and secret["secretName"] not in files:
            continue
        all_keys = [{"key": key, "path": key} for key in files.get(secret.get("secretName"), {})]
        for item in secret.get("items", all_keys):
            (folder / item["path"]).touch(mode=0o600)
            (folder / item["path"]).write_text(files[secret["secretName"]][item["key"]])


def _variables(container, files, pod_name):
    """The container's variables, resolved as the kubelet would for a pod without a zone label."""
    fields = {"metadata.name": pod_name, "status.podIP": "127.0.0.1"}
    variables = {}
    for each in container["env"]:
        if "value" in each:
            value = _expand(each["value"], variables)
        elif source := each["valueFrom"].get("secretKeyRef") or each["valueFrom"].get("configMapKeyRef"):
            if source.get("optional") and source["key"] not in files.get(source["name"], {}):
                continue
            value = files[source["name"]][source["key"]]
        else:
            value = fields.get(each["valueFrom"]["fieldRef"]["fieldPath"], "")
        variables[each["name"]] = value
    return variables


def _expand(text, variables):
    return re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], text)


def _job(objects, name):
    [job] = [each for key, each in objects.items() if key.startswith(f"Job/anabranch-{name}")]
    return job


def _run(job, files, root, endpoint=None):
    """Runs the Job's containers in order until one fails. Returns the last process."""
    pod = job["spec"]["template"]
    endpoint = endpoint or f"http://{clusters.free_address()}"
    _mount(pod, files, root)
    for container in pod["spec"].get("initContainers", []) + pod["spec"]["containers"]:
        variables = _variables(container, files, "job") | {"ANABRANCH_ENDPOINT": endpoint}
        variables |= {name: f"{root}{path}" for name, path in variables.items() if name.endswith("_FILE")}
        arguments = [_expand(each, variables).replace("=/", f"={root}/") for each in container["args"]]
        if "ANABRANCH_POD_URLS" in variables:
            variables["ANABRANCH_POD_URLS"] = endpoint
        if "ANABRANCH_POD_DOMAIN" in variables:
            # The resolver finds no name with an empty label, and sends no query for it.
            variables["ANABRANCH_POD_DOMAIN"] = ".invalid."
            arguments = [re.sub("^--timeout=.*", "--timeout=0", each) for each in arguments]
        done = programs.run(nodes.binary(), *arguments, env=nodes.clean_environment() | variables, check=False)
        if done.returncode:
            break
    return done


@pytest.mark.parametrize("values", [OWN_SECRETS, EVERYTHING], ids=["combined", "everything"])
def the_chart_passes_helm_lint(values):
    assert "0 chart(s) failed" in _helm("lint", "--strict", values=values).stdout


@pytest.mark.parametrize("values", [{}, EVERYTHING], ids=["defaults", "everything"])
def the_binary_accepts_the_configuration_of_every_pod(values, tmp_path):
    objects = _render(values)
    files = {name: _secret(_render({}), name) for name in ("anabranch", "anabranch-tls")}
    files["users"] = {"users.toml": '[[users]]\nname = "shop"\nkeys = [{ access_key = "SHOP", secret_key = "s" }]\n'}
    files["users"] |= {"b.toml": files["users"]["users.toml"].replace("shop", "b").replace("SHOP", "B")}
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
            variables |= {name: f"{root}{path}" for name, path in variables.items() if name.endswith("USERS_FILE")}
            variables["ANABRANCH_SERVER_ROLES"] = options.get("--roles", "")
            environment = nodes.clean_environment() | variables
            programs.run(nodes.binary(), "config", "check", "--config", config, env=environment)


@pytest.mark.parametrize(("tag", "path"), [("0.8.0", "/etc/anabranch/users"), ("0.7.0", None)])
def only_an_image_that_reads_a_directory_gets_all_files_of_the_users_secret(tag, path):
    objects = _render(OWN_SECRETS | {"usersSecret": "users", "image": {"tag": tag}})
    [container] = _pods(objects)["StatefulSet/anabranch"]["spec"]["containers"]
    assert {each["name"]: each.get("value") for each in container["env"]}.get("ANABRANCH_SERVER_USERS_FILE") == path
    assert tomllib.loads(_config(objects))["users_file"] == "/etc/anabranch/users/users.toml"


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

    commands = {f"Job/anabranch-{name}" for name in ("config-check", "scale-in", "streams")}
    commands |= {"Pod/anabranch-test", "CronJob/anabranch-backup"}
    assert allowed(4567) == allowed(4568) == set(_pods(objects)) > commands
    assert allowed(4569) == set(_pods(objects)) - commands


def every_pod_meets_the_restricted_standard():
    for key, pod in _pods(_render(EVERYTHING)).items():
        security = pod["spec"]["securityContext"]
        assert security["runAsNonRoot"] and security["seccompProfile"] == {"type": "RuntimeDefault"}, key
        for container in pod["spec"].get("initContainers", []) + pod["spec"]["containers"]:
            assert container["securityContext"] == {
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": True,
                "capabilities": {"drop": ["ALL"]},
            }


def the_scale_in_hook_keeps_the_new_count_and_calls_a_pod_that_stays():
    job = _render(EVERYTHING)["Job/anabranch-scale-in"]
    [container] = job["spec"]["template"]["spec"]["containers"]
    assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade,pre-rollback"
    assert container["args"][:4] == ["node", "scale-in", "anabranch-storage", "--keep=5"]
    assert container["env"][0]["value"].startswith("http://anabranch-storage-0.anabranch-nodes.ns.svc.")


def the_hook_runs_before_every_upgrade_and_rollback():
    live = [_render(OWN_SECRETS | {"replicas": 5})["StatefulSet/anabranch"]]
    job = _job(_render(OWN_SECRETS | {"replicas": 5}, live=live), "scale-")
    assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade,pre-rollback"


def a_rollback_needs_the_cluster_only_if_it_removes_pods(node, tmp_path):
    def roll_back(installed, target, **options):
        files = _config_maps(_render(OWN_SECRETS | installed))
        job = _job(_render(OWN_SECRETS | target), "scale-in")
        return _run(job, files, tmp_path, **options)

    five = {"replicas": 5}
    assert [roll_back(*pair).returncode == 0 for pair in [({}, {}), ({}, five), (five, {})]] == [True, True, False]
    for installed in (five, {}):
        done = roll_back(installed, {}, endpoint=node.api)
        assert done.stdout == "0 nodes have left the cluster\n" and "DNS" not in done.stderr


@pytest.mark.parametrize(("scheme", "values"), [("http", {}), ("https", {"config": {"require_tls": True}})])
def the_hooks_before_the_first_sync_of_argo_cd_need_no_other_object(tmp_path, scheme, values):
    objects = _render(EVERYTHING | values | {"serviceAccount": {"create": True}}, live=None).values()
    phase = ("argocd.argoproj.io/hook", "PreSync")
    jobs = [each for each in objects if phase in each["metadata"].get("annotations", {}).items()]
    assert [job["metadata"]["labels"]["app.kubernetes.io/component"] for job in jobs] == ["config-check", "scale-check"]
    for job in jobs:
        assert "serviceAccountName" not in job["spec"]["template"]["spec"]
        done = _run(job, {}, tmp_path / job["metadata"]["name"], f"{scheme}://{clusters.free_address()}")
        assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("secrets", [[], ["anabranch", "anabranch-tls"]], ids=["new secrets", "existing secrets"])
def the_check_before_an_upgrade_rejects_a_typo(secrets, tmp_path):
    live = [_render({})[f"Secret/{name}"] for name in secrets]
    files = {name: _secret(_render({}), name) for name in secrets}

    def check(folder, key):
        job = _job(_render({"config": {key: 8}}, live=live), "config-check")
        return _run(job, files, tmp_path / folder)

    assert check("good", "groups").stdout.startswith("The configuration is valid.")
    typo = check("bad", "gruops")
    assert typo.returncode == 2 and "gruops" in typo.stderr
    if secrets:
        files["anabranch-tls"]["tls.key"] = "corrupt"
        assert "a certificate is unusable" in check("corrupt", "groups").stderr


def a_rollback_to_a_rejected_upgrade_is_checked_again():
    done = _helm("template", "anabranch", "--is-upgrade", "--show-only=templates/config-check.yaml", values=OWN_SECRETS)
    assert yaml.safe_load(done.stdout)["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade,pre-rollback"


def the_check_rejects_a_change_of_topology_that_helm_template_cannot_see(tmp_path):
    renderings = [_render(OWN_SECRETS | {"topology": each}, live=None) for each in ("combined", "separate")]
    for nth, (installed, new) in enumerate(itertools.product(renderings, repeat=2)):
        done = _run(_job(new, "config-check"), _config_maps(installed), tmp_path / str(nth))
        expected = (0, False) if installed is new else (2, True)
        assert (done.returncode, "topology cannot change" in done.stderr) == expected


def the_guarded_scale_in_retries_until_it_succeeds_with_the_count_of_the_latest_apply(node, tmp_path):
    three, five = (_render(OWN_SECRETS | {"replicas": count}, live=None) for count in (3, 5))
    job, files = _job(three, "scale-in"), _config_maps(five)
    assert job["spec"]["backoffLimit"] == 2**31 - 1 and "activeDeadlineSeconds" not in job["spec"]
    [container] = job["spec"]["template"]["spec"]["containers"]
    assert _expand(container["args"][3], _variables(container, files, "job")) == "--keep=5"
    assert _run(job, files, tmp_path, node.api).stdout == "0 nodes have left the cluster\n"


def kubectl_apply_never_has_to_change_a_job_or_a_pod():
    three, five = (_render(OWN_SECRETS | {"replicas": count}, live=None) for count in (3, 5))
    [shared] = [key for key in three.keys() & five.keys() if key.startswith(("Job/", "Pod/"))]
    assert three[shared] == five[shared] == _job(three, "config-check")
    assert _job(three, "scale-in")["spec"]["ttlSecondsAfterFinished"] == 120


def only_helm_template_adds_the_guard_and_it_selects_the_storage_pods():
    objects, name = _render(EVERYTHING, live=None), "anabranch-scale-in-pod.ns"
    [rule] = objects[f"ValidatingAdmissionPolicy/{name}"]["spec"]["matchConstraints"]["resourceRules"]
    binding = objects[f"ValidatingAdmissionPolicyBinding/{name}"]["spec"]
    assert (rule["resourceNames"], binding["policyName"]) == (["anabranch-storage"], name)
    assert _selected(objects, binding["paramRef"]["selector"]["matchLabels"]) == {"StatefulSet/anabranch-storage"}
    jobs = objects["ValidatingAdmissionPolicyBinding/anabranch-scale-in-job.ns"]["spec"]["paramRef"]["selector"]
    assert jobs["matchLabels"] == {"batch.kubernetes.io/job-name": _job(objects, "scale-in")["metadata"]["name"]}
    assert {each["metadata"].get("namespace") for each in _render(EVERYTHING).values()} == {"ns"}


def declared_streams_are_created_and_existing_ones_are_unchanged(own_node, tmp_path):
    files = {name: {"access-key": "admin", "secret-key": "any"} for name in ("anabranch", "own")}
    for values in (EVERYTHING, OWN_SECRETS | {"streams": [{"name": "orders", "shards": 9}]}):
        done = _run(_job(_render(values), "streams"), files, tmp_path, own_node.api)
        assert done.returncode == 0, done.stderr
    client, found = clients.kinesis(own_node.api), {}
    for name in client.list_streams()["StreamNames"]:
        summary = client.describe_stream_summary(StreamName=name)["StreamDescriptionSummary"]
        found[name] = (summary["StreamModeDetails"]["StreamMode"], summary["OpenShardCount"])
    assert found == {"orders": ("PROVISIONED", 3), "-clicks": ("ON_DEMAND", 4), "logs": ("PROVISIONED", 1)}


def the_generated_authority_is_never_deleted_or_replaced():
    key, named = "Secret/anabranch-tls", {"tls": {"existingSecret": "anabranch-tls", "extraNames": ["new"]}}
    assert _render({}, live=None)[key]["immutable"]
    secret = _render({})[key]
    annotations = secret["metadata"]["annotations"]
    annotations["meta.helm.sh/release-name"] = "anabranch"
    assert key not in _render(named, live=[secret])
    # Chart 0.1.0 set no policy.
    assert annotations.pop("helm.sh/resource-policy") == "keep"
    assert _render(named, live=[secret])[key] == _render({}, live=[secret])[key] == _render({})[key]


def the_common_settings_reach_every_pod():
    container = {"name": "anabranch", "env": [{"name": "TZ", "value": "UTC"}], "livenessProbe": {"periodSeconds": 7}}
    values = {
        "image": {"tag": 20261226},
        "commonLabels": {"team": "a"},
        "podLabels": {"tier": "b", "app.kubernetes.io/instance": "ignored"},
        "openshift": True,
        "podSecurityContext": {"fsGroup": 1000660000},
        "securityContext": {"readOnlyRootFilesystem": False},
        "priorityClassName": "high",
        "serviceAccount": {"name": "backups"},
        "podTemplate": {"spec": {"enableServiceLinks": None, "containers": [container]}},
    }
    objects = _render(EVERYTHING | values)
    assert {each["metadata"]["labels"]["team"] for each in objects.values()} == {"a"}
    assert len(_selected(objects, {"team": "a", "tier": "b", "app.kubernetes.io/instance": "anabranch"})) == 8
    for key, pod in _pods(_render(EVERYTHING)).items():
        spec, [expected] = pod["spec"], pod["spec"]["containers"]
        spec |= {"priorityClassName": "high", "serviceAccountName": "backups"}
        del spec["enableServiceLinks"], spec["securityContext"]["runAsUser"], spec["securityContext"]["runAsGroup"]
        spec["securityContext"]["fsGroup"] = 1000660000
        expected.get("livenessProbe", {})["periodSeconds"] = 7
        for each in [expected, *spec.get("initContainers", [])]:
            each["image"] = "anabranch:20261226"
            each["securityContext"]["readOnlyRootFilesystem"] = False
            each["env"].append({"name": "TZ", "value": "UTC"})
        for variable in expected["env"]:
            if variable["name"] == "ANABRANCH_POD_TEMPLATES":
                variable["value"] = _config_maps(objects)["anabranch-scale-in"]["templates"]
        assert _pods(objects)[key]["spec"] == spec, key


def nodes_get_extra_volumes_containers_and_objects():
    volume, mount = {"name": "own", "configMap": {"name": "own"}}, {"name": "own", "mountPath": "/own"}
    values = {
        "extraVolumes": [volume],
        "extraVolumeMounts": [mount],
        "initContainers": [{"name": "first"}],
        "affinity": {"podAntiAffinity": {}},
        "serviceAccount": {"create": True, "annotations": {"role": "a"}},
        "extraObjects": [
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "own"}, "data": {"a": "{{ .kept }}"}},
            "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: in-{{ .Release.Namespace }}",
        ],
    }
    objects = _render(OWN_SECRETS | values)
    spec = _pods(objects)["StatefulSet/anabranch"]["spec"]
    assert (spec["volumes"][-1], spec["containers"][0]["volumeMounts"][-1]) == (volume, mount)
    assert (spec["initContainers"], spec["affinity"]) == (values["initContainers"], values["affinity"])
    assert objects[f"ServiceAccount/{spec['serviceAccountName']}"]["metadata"]["annotations"] == {"role": "a"}
    assert objects["ConfigMap/own"]["data"] == {"a": "{{ .kept }}"} and "ConfigMap/in-ns" in objects


def peers_and_the_hooks_before_a_change_reach_unready_nodes():
    objects = _render(EVERYTHING | OWN_SECRETS)
    assert objects["Service/anabranch-nodes"]["spec"]["publishNotReadyAddresses"]
    assert "publishNotReadyAddresses" not in objects["Service/anabranch"]["spec"]
    [container] = _pods(objects)["Job/anabranch-scale-in"]["spec"]["containers"]
    assert container["env"][0]["value"].count(".anabranch-nodes.ns.svc.cluster.local:4567") == 3


def with_require_tls_every_container_reaches_the_tls_port_and_has_its_authority():
    objects = _render(EVERYTHING | OWN_SECRETS | {"config": {"require_tls": True}})
    assert tomllib.loads(objects["ConfigMap/anabranch"]["data"]["node.toml"])["require_tls"] is True
    for key, pod in _pods(objects).items():
        volumes = {volume["name"]: volume for volume in pod["spec"]["volumes"]}
        for container in pod["spec"]["containers"] + pod["spec"].get("initContainers", []):
            variables = {variable["name"]: variable.get("value") for variable in container["env"]}
            hosts = ["localhost", "anabranch.ns.svc.cluster.local"]
            assert variables["ANABRANCH_ENDPOINT"].split(",")[0] in [f"https://{host}:4568" for host in hosts], key
            mounts = {f"{mount['mountPath']}/ca.crt": mount["name"] for mount in container["volumeMounts"]}
            assert volumes[mounts[variables["ANABRANCH_CA_FILE"]]]["secret"]["secretName"] == "own-tls", key


def commands_reach_a_gateway_when_the_service_has_no_plaintext_port():
    service = {"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.1.0.0/16"], "externalTrafficPolicy": "Local"}
    objects = _render(EVERYTHING | OWN_SECRETS | {"service": service | {"plaintext": False}})
    public, internal = (objects[f"Service/{name}"]["spec"] for name in ("anabranch", "anabranch-internal"))
    assert service.items() <= public.items() and [port["port"] for port in public["ports"]] == [4568]
    assert internal == {"selector": public["selector"], "ports": [{"name": "api", "port": 4567, "targetPort": "api"}]}
    for key in ("Pod/anabranch-test", "Job/anabranch-streams", "CronJob/anabranch-backup"):
        [container] = _pods(objects)[key]["spec"]["containers"]
        assert container["env"][0]["value"] == "http://anabranch-internal.ns.svc.cluster.local:4567"


@pytest.mark.parametrize(("value", "name"), [("nameOverride", "anabranch-bus"), ("fullnameOverride", "bus")])
def a_name_override_applies_only_to_a_new_release(value, name):
    live = [_render(OWN_SECRETS | {value: "bus"})[f"StatefulSet/{name}"]]
    done = _helm("template", "anabranch", values=OWN_SECRETS, live=live, check=False)
    assert f"would replace the StatefulSet {name} with an empty one" in done.stderr


def the_values_of_the_first_chart_give_the_same_objects(tmp_path):
    """`--reuse-values` replaces the defaults with the installed chart's. The schema requires exactly those of 0.1.0."""

    def required(values, schema):
        keys = schema.get("required")
        return {key: required(values[key], schema["properties"][key]) for key in keys} if keys else values

    chart = shutil.copytree(programs.CHART, tmp_path / "chart")
    old = required(*(yaml.safe_load((chart / name).read_text()) for name in ("values.yaml", "values.schema.json")))
    assert len(old) == 22
    (chart / "values.yaml").write_text(json.dumps(old))
    values = EVERYTHING | {"existingSecret": "own"}
    assert _render(values, chart=chart) == _render(values)


def the_chart_works_as_a_conditional_subchart(tmp_path):
    shutil.copytree(programs.CHART, tmp_path / "charts/anabranch")
    dependency = "{name: anabranch, version: '*', condition: anabranch.enabled}"
    (tmp_path / "Chart.yaml").write_text(
        f"{{apiVersion: v2, name: shop, version: 1.0.0, dependencies: [{dependency}]}}"
    )
    values = {"global": {"team": "a"}, "anabranch": OWN_SECRETS | {"enabled": True}}
    assert _render(values, chart=tmp_path) == _render(OWN_SECRETS)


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


def a_continuous_backup_runs_the_pod_of_the_suspended_job_in_one_deployment():
    assert "Deployment/anabranch-backup" not in _render(EVERYTHING)
    backup = EVERYTHING["backup"] | {"every": "5s", "keepFor": "48h", "referToTier": True}
    objects = _render(EVERYTHING | {"backup": backup})
    deployment = objects["Deployment/anabranch-backup"]["spec"]
    assert (deployment["replicas"], deployment["strategy"]) == (1, {"type": "Recreate"})
    assert _selected(objects, deployment["selector"]["matchLabels"]) == {"Deployment/anabranch-backup"}
    assert objects["CronJob/anabranch-backup"]["spec"]["suspend"] is True

    job = _pods(objects)["CronJob/anabranch-backup"]
    pod = deployment["template"]
    assert job["spec"]["containers"][0]["args"][3:] == ["--keep=7", "--keep-for=48h", "--refer-to-tier"]
    assert [pod["spec"]["containers"][0]["args"].pop() for _ in range(2)] == ["--every=5s", "--wait"]
    assert [each["tolerationSeconds"] for each in pod["spec"].pop("tolerations")] == [10, 10]
    assert pod["spec"] == job["spec"] | {"restartPolicy": "Always"}
    assert job["metadata"]["labels"].items() < pod["metadata"]["labels"].items()

    suspended = _render(OWN_SECRETS | {"backup": backup | {"suspend": True}})
    assert suspended["Deployment/anabranch-backup"]["spec"]["replicas"] == 0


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
    groups = objects["PrometheusRule/anabranch"]["spec"]["groups"]
    jobs = [set(re.findall(r'job="(.*?)"', rule["expr"])) for group in groups for rule in group["rules"]]
    assert jobs and all(each == {job["replacement"]} for each in jobs)
    dashboards = objects["ConfigMap/anabranch-dashboards"]["data"].values()
    assert {json.loads(text)["uid"] for text in dashboards} == {"anabranch-cluster", "anabranch-streams"}


def the_age_at_which_a_backup_is_reported_can_be_set():
    objects = _render(OWN_SECRETS | {"monitoring": {"prometheusRule": True, "backupAgeMinutes": 15}})
    groups = objects["PrometheusRule/anabranch"]["spec"]["groups"]
    [rule] = [rule for group in groups for rule in group["rules"] if rule.get("alert") == "AnabranchBackupTooOld"]
    assert rule["expr"].endswith("> 15 * 60")


def the_longest_release_name_gives_valid_object_names():
    values = OWN_SECRETS | {"topology": "separate", "backup": EVERYTHING["backup"]}
    for each in _render(values, release="r" * 53, live=None).values():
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
        ({"backup": {"every": "1s"}}, "every"),
        ({"streams": [{"name": "a b"}]}, "streams"),
        (OWN_SECRETS | {"upgradeWaitSeconds": "soon"}, "upgradeWaitSeconds"),
        (OWN_SECRETS | {"streams": [{"name": "a", "shards": 2, "onDemand": True}]}, "both shards and onDemand"),
        (OWN_SECRETS | {"podTemplate": {"spec": {"containers": [{"name": "proxy"}]}}}, 'the container "proxy"'),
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


@pytest.mark.parametrize("seconds", [None, 0, 2_592_000])
def the_upgrade_wait_is_a_variable_which_an_older_image_ignores(seconds):
    objects = _render(OWN_SECRETS | ({} if seconds is None else {"upgradeWaitSeconds": seconds}))
    [container] = _pods(objects)["StatefulSet/anabranch"]["spec"]["containers"]
    variables = {each["name"]: each.get("value") for each in container["env"]}
    assert variables.get("ANABRANCH_SERVER_CLUSTER_UPGRADE_WAIT_SECONDS") == (None if seconds is None else str(seconds))
    assert "upgrade_wait" not in json.dumps(objects)
