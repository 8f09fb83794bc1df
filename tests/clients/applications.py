"""KCL, KPL and gRPC consumer processes, and what they store in a node.

No client may call the EC2 instance metadata address. `Application.start` sets the SDKs' three switches, static
credentials and a region. KCL 3 ignores the switches, so its programs also disable worker metrics.
"""

import contextlib
import os
import signal
import subprocess
import sys

import boto3
import clients
from cluster import wait_until
from node import binary
from projects import Project

# Only ends a hung test. Nine JVMs start at once.
WAIT_SECONDS_MAX = 400
JVM_OPTIONS = [
    "-Daws.disableEc2Metadata=true",
    "-Dcom.amazonaws.sdk.disableEc2Metadata=true",
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-Xshare:auto",
    # The JVM prints warnings about its performance data file to stdout.
    "-XX:-UsePerfData",
    "-Xmx256m",
]
KCLPY = "amazon_kclpy-3.2.1"


def _maven_project(name, tools=(), builds=()):
    return Project(name, ("java", "mvn", *tools), ("mvn -B -q compile", *builds), program="", example="")


FLINK = _maven_project("flink")
KCL = _maven_project("kcl")
KPL = _maven_project("kpl")
LIBRARIES = _maven_project(
    "libraries",
    tools=("node", "npm", "tar"),
    builds=(
        "npm ci --prefix node",
        # Installing the package would download jars. Maven provides them instead.
        f"python -m pip download --quiet --no-deps {KCLPY.replace('-', '==')}",
        f"tar -xzf {KCLPY}.tar.gz -C python --strip-components=1 {KCLPY}/amazon_kclpy",
    ),
)


def java(module, *arguments):
    """The command that runs a class of a built Maven module."""
    return ["java", *JVM_OPTIONS, "-cp", f"{module}/target/classes:{module}/target/dependency/*", *arguments]


def aws(service, endpoint):
    return boto3.client(
        service,
        endpoint_url=endpoint,
        region_name=clients.REGION,
        aws_access_key_id=clients.ACCESS_KEY,
        aws_secret_access_key=clients.SECRET_KEY,
    )


class Application(contextlib.AbstractContextManager):
    """Processes that append their lines to one output file, in the order in which they print them."""

    def __init__(self, name, endpoint, folder):
        self.name, self.endpoint, self.folder = name, endpoint, folder
        self.output, self.log = folder / f"{name}.out", folder / f"{name}.log"
        self.output.touch()
        self.processes = []

    def __exit__(self, *_failure):
        while self.processes:
            self.kill(self.processes[0])

    def start(self, command, prints_records=True, **variables):
        environment = {
            "PATH": os.environ["PATH"],
            "AWS_ENDPOINT_URL": self.endpoint,
            "AWS_ACCESS_KEY_ID": clients.ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY,
            "AWS_REGION": clients.REGION,
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "AWS_EC2_METADATA_DISABLED": "true",
            **variables,
        }
        with self.output.open("a") as output, self.log.open("a") as log:
            process = subprocess.Popen(
                command,
                cwd=self.folder,
                env=environment,
                stdin=subprocess.PIPE,
                stdout=output if prints_records else log,
                stderr=log,
                text=True,
                # KPL and the MultiLang daemon have child processes, which `kill` has to reach.
                start_new_session=True,
            )
        self.processes.append(process)
        return process

    def start_multilang(self, language, stream, native=False):
        """Starts the daemon of KCL 3 with the Python processor, or that of KCL 2 with the Node.js processor.

        With `native`, `anabranch multilang` reads the same properties instead.
        """
        module = LIBRARIES.folder() / language
        processor = {"python": f"{sys.executable} {module}/processor.py", "node": f"node {module}/processor.js"}
        settings = {
            "executableName": f"{processor[language]} {self.output}",
            "streamName": stream,
            "applicationName": self.name,
            "initialPositionInStream": "TRIM_HORIZON",
            "AwsCredentialsProvider": "EnvironmentVariableCredentialsProvider",
            "regionName": clients.REGION,
            "kinesisEndpoint": self.endpoint,
            "dynamoDBEndpoint": self.endpoint,
            "cloudWatchClient.endpointOverride": self.endpoint,
            "failoverTimeMillis": 3000,
            "shardSyncIntervalMillis": 500,
            "parentShardPollIntervalMillis": 500,
        }
        if language == "python":
            settings["disableWorkerMetrics"] = "true"
        if native:
            return self.start_daemon(settings)
        properties = self._write_properties(settings)
        daemon = "software.amazon.kinesis.multilang.MultiLangDaemon"
        return self.start(java(module, daemon, "--properties-file", properties), prints_records=False)

    def start_daemon(self, settings, **variables):
        """Starts `anabranch multilang`. By default it reads the stream of the application's name from its start."""
        defaults = {
            "streamName": self.name,
            "applicationName": self.name,
            "initialPositionInStream": "TRIM_HORIZON",
            "kinesisEndpoint": self.endpoint,
        }
        command = [binary(), "multilang", "--properties-file", self._write_properties(defaults | settings)]
        return self.start(command, prints_records=False, **variables)

    def _write_properties(self, settings):
        properties = self.folder / f"{self.name}-{len(self.processes)}.properties"
        properties.write_text("".join(f"{key} = {value}\n" for key, value in settings.items()))
        return properties

    def kill(self, process):
        self.processes.remove(process)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        process.stdin.close()

    def lines(self):
        """The complete lines of the output, each only where it first appears."""
        return list(dict.fromkeys(self.output.read_text().split("\n")[:-1]))

    def wait_for(self, condition, what):
        """Waits for a true result of `condition` and returns it. Fails with the log if a process ends first."""

        def failure():
            return f"{what} of {self.name}. Its log ends with:\n{self.log.read_text(errors='replace')[-6000:]}"

        def check():
            assert all(process.poll() is None for process in self.processes), f"a process ended before {failure()}"
            return condition()

        return wait_until(check, failure, WAIT_SECONDS_MAX)

    def wait_for_lines(self, expected):
        self.wait_for(lambda: set(expected) <= set(self.lines()), f"{len(expected)} records")


def by_key(lines):
    """The lines `KEY DATA` of each key, in their order."""
    keys = {}
    for line in lines:
        keys.setdefault(line.split(" ", 1)[0], []).append(line)
    return keys
