"""One release of the chart, in a namespace of its own."""

import base64
import json
import secrets
import time

import programs

# Only ends a hung test. It is also Helm's default.
WAIT_SECONDS_MAX = 300
TIMEOUT = f"--timeout={WAIT_SECONDS_MAX}s"


class Release:
    def __init__(self, kubeconfig, image, topology, name=None):
        self.kubeconfig = kubeconfig
        self.namespace = f"anabranch-{secrets.token_hex(3)}"
        # By default it is unique, so that a drain can select this release's pods.
        self.name = name or self.namespace
        self.selector = f"app.kubernetes.io/name=anabranch,app.kubernetes.io/instance={self.name}"
        is_separate = topology == "separate"
        self.storage = f"{self.name}-storage" if is_separate else self.name
        self.stateful_sets = [self.storage, f"{self.name}-metadata"] if is_separate else [self.storage]
        repository, tag = image.rsplit(":", 1)
        small = {"resources": {"requests": {"cpu": "50m", "memory": "256Mi"}}}
        volume = {"volume": {"size": "2Gi"}}
        self.values = small | volume | {"metadata": small | volume, "gateway": small, "topology": topology}
        self.values |= {"image": {"repository": repository, "tag": tag}, "service": {"type": "NodePort"}}

    def kubectl(self, *arguments, **options):
        return self._kubectl(*arguments, **options).stdout

    def _kubectl(self, *arguments, **options):
        command = ["kubectl", "--kubeconfig", self.kubeconfig, "--namespace", self.namespace, *arguments]
        return programs.run(*command, **options)

    def helm(self, *arguments, **options):
        command = [programs.helm(), "--kubeconfig", self.kubeconfig, "--namespace", self.namespace, *arguments]
        return programs.run(*command, **options)

    def get(self, *arguments):
        return json.loads(self.kubectl("get", *arguments, "--output=json"))

    def create_namespace(self):
        self.kubectl("create", "namespace", self.namespace)
        self.kubectl("label", "namespace", self.namespace, "pod-security.kubernetes.io/enforce=restricted")

    def apply(self, *options, check=True, waits=True, chart=programs.CHART, **changes):
        """Installs or upgrades with changed values, which later calls keep if this one succeeds."""
        values = self.values | changes
        command = ["upgrade", "--install", self.name, chart, "--values=-", TIMEOUT, *options]
        command += ["--wait"] if waits else []
        done = self.helm(*command, input=json.dumps(values), check=check)
        if done.returncode == 0:
            self.values = values
        return done

    def apply_template(self, *options, check=True, **changes):
        """Runs `helm template OPTIONS | kubectl apply` with changed values, which later calls keep."""
        self.values |= changes
        rendered = self.helm(
            "template", self.name, programs.CHART, "--values=-", *options, input=json.dumps(self.values)
        )
        return self._kubectl("apply", "--filename=-", input=rendered.stdout, check=check)

    def delete_policies(self):
        kinds = "validatingadmissionpolicybindings,validatingadmissionpolicies"
        self.kubectl("delete", kinds, "--selector", self.selector)

    def wait_for_jobs(self):
        """Waits until every Job has succeeded. `kubectl wait` would fail on a Job that expires meanwhile."""

        def unfinished():
            jobs = {job["metadata"]["name"]: job["status"] for job in self.get("jobs")["items"]}
            for name, status in jobs.items():
                assert "Failed" not in [each["type"] for each in status.get("conditions", [])], name
            return [name for name, status in jobs.items() if not status.get("succeeded")]

        wait(lambda: not unfinished(), lambda: f"the Jobs {unfinished()}")

    def wait_for_work_on(self, *ordinals):
        """Waits until these storage pods hold and lead data groups. Every node has a replica of the catalog."""

        def nodes():
            return [self.node(f"{self.storage}-{ordinal}") for ordinal in ordinals]

        wait(lambda: all(node["replicas"] > 1 and node["leads"] for node in nodes()), lambda: f"work on {nodes()}")

    def endpoint(self, name="api"):
        """The Service's node port. Unlike `kubectl port-forward`, it follows the ready pods."""
        [port] = [port for port in self.get("service", self.name)["spec"]["ports"] if port["name"] == name]
        addresses = self.get("nodes")["items"][0]["status"]["addresses"]
        address = next(each["address"] for each in addresses if each["type"] == "InternalIP")
        return f"http://{address}:{port['nodePort']}"

    def access(self):
        """The endpoint and the keys for a client."""
        secret = self.secret(self.name)
        return self.endpoint(), (secret["access-key"], secret["secret-key"])

    def secret(self, name):
        return {key: base64.b64decode(value).decode() for key, value in self.get("secret", name)["data"].items()}

    def pods(self):
        """The nodes' pods by name, including those that are stopping."""
        return {pod["metadata"]["name"]: pod for pod in self.get("pods", "--selector", self.selector)["items"]}

    def uids(self):
        return {pod["metadata"]["uid"] for pod in self.pods().values()}

    def anabranch(self, *arguments):
        """Runs an operator command in a pod that every scale-in keeps."""
        return self.kubectl("exec", f"{self.storage}-0", "--", "anabranch", *arguments)

    def nodes(self):
        return json.loads(self.anabranch("node", "ls", "--output=json"))["nodes"]

    def node(self, name):
        [node] = [node for node in self.nodes() if node["name"] == name]
        return node

    def wait_healthy(self):
        """Waits until all pods are ready, the cluster's nodes are exactly these pods, and the cluster is healthy."""

        def problem():
            workloads = self.get("statefulsets,deployments")["items"]
            workloads = [each for each in workloads if each["metadata"]["name"] != f"{self.name}-backup"]
            pods = self.pods()
            if len(pods) != sum(workload["spec"]["replicas"] for workload in workloads):
                return f"the pods are {list(pods)}"
            if waiting := [name for name, pod in pods.items() if not _is_ready(pod)]:
                return f"{waiting} are not ready"
            names = sorted(node["name"] for node in self.nodes())
            return None if names == sorted(pods) else f"the nodes are {names}, and the pods are {list(pods)}"

        wait(lambda: not problem(), lambda: f"a healthy release: {problem()}")
        self.anabranch("health", "--wait", "--timeout=120")

    def print_diagnostics(self):
        print(self.kubectl("get", "pods,pvc", "--output=wide", check=False))
        print(*self.kubectl("get", "events", "--sort-by=.lastTimestamp", check=False).splitlines()[-40:], sep="\n")
        for pod in self.kubectl("get", "pods", "--output=name", check=False).split():
            for options in (["--previous"], []):
                if log := self.kubectl("logs", pod, "--tail=60", *options, check=False):
                    print(f"---- {pod}", *options, f"\n{log}")


def wait(condition, what):
    """Polls only once a second, because each poll starts several processes. `what` describes a failure."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not condition():
        assert time.monotonic() < deadline, f"waited {WAIT_SECONDS_MAX} s for {what()}"
        time.sleep(1)


def _is_ready(pod):
    conditions = {each["type"]: each["status"] for each in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
