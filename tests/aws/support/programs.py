"""The programs that the tests use: from the PATH, or else installed below the target directory."""

import fcntl
import functools
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
CHART = ROOT / "helm/anabranch"
HELM_VERSION = "4.2.0"
SEAWEEDFS_VERSION = "4.18"
ROCKSDB_VERSION = "11.8.1"
OPENTOFU_VERSION = "1.11.5"
AWS_PROVIDER_VERSION = "6.46.0"
JAEGER_VERSION = "1.31.0"
OPENTELEMETRY_VERSION = "1.46.2"
# Only ends a hung test.
SECONDS_MAX = 600


def run(*command, check=True, **options):
    """The finished process. With `check`, a failure fails the test and shows the output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, timeout=SECONDS_MAX, check=False, **options)
    assert not check or done.returncode == 0, (
        f"{' '.join(words)}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
    )
    return done


def setting(name, meaning):
    """The value of a variable that the test needs. Skips the test without it."""
    return os.environ.get(name) or pytest.skip(f"set {name} to {meaning}")


@functools.cache
def last_release():
    """The path of its binary. The first call on a machine can take minutes to build it."""
    build = ["cargo", "xtask", "build", "--last-release"]
    return os.environ.get("ANABRANCH_TEST_RELEASE_BIN") or subprocess.check_output(build, cwd=ROOT, text=True).strip()


def helm():
    return _find("helm", f"kubernetes-helm-{HELM_VERSION}", "bin", "micromamba", _install_from_conda)


def weed():
    return _find("weed", f"seaweedfs-{SEAWEEDFS_VERSION}", "bin", "micromamba", _install_from_conda)


def skopeo():
    return _find("skopeo", "skopeo-1.22.0", "bin", "micromamba", _install_from_conda)


def registry():
    return _find("docker-registry", "docker-registry", "usr/bin", "apt-get", _install_from_debian)


def audited_tag(wheel):
    """The most portable platform tag that auditwheel allows for the wheel's contents."""
    auditwheel = _find("bin/auditwheel", "auditwheel-6.8.2", ".", sys.executable, _install_auditwheel)
    return re.search(r'platform\s+tag:\s+"(\w+)"', run(auditwheel, "show", wheel).stdout)[1]


def rocksdb_library():
    return _find("librocksdb.so", f"rocksdb-{ROCKSDB_VERSION}", "lib", "micromamba", _install_from_conda)


def tofu():
    return _find("tofu", f"opentofu-{OPENTOFU_VERSION}", "bin", "micromamba", _install_from_conda)


def aws_provider():
    """The folder that holds `hashicorp/aws`."""
    name, version = "terraform-provider-aws", AWS_PROVIDER_VERSION
    architecture = "arm64" if os.uname().machine == "aarch64" else "amd64"
    folder = f"plugins/registry.terraform.io/hashicorp/aws/{version}/linux_{architecture}"
    return Path(_find(f"{name}_v{version}", f"{name}-{version}", folder, "micromamba", _install_from_conda)).parents[4]


def prometheus():
    return _find("prometheus", "prometheus", "usr/bin", "apt-get", _install_prometheus)


def promtool():
    return _find("promtool", "prometheus", "usr/bin", "apt-get", _install_prometheus)


def jq():
    return _find("jq", "jq-1.8.1", "bin", "micromamba", _install_from_conda)


def jaeger():
    return _find("jaeger-all-in-one", f"jaeger-all-in-one-{JAEGER_VERSION}", "bin", "micromamba", _install_from_conda)


def opentelemetry():
    """A folder for `PYTHONPATH` with OpenTelemetry's SDK and instrumentations. Its programs are in `bin`."""
    folder = f"opentelemetry-{OPENTELEMETRY_VERSION}"
    return Path(_find("bin/opentelemetry-instrument", folder, ".", sys.executable, _install_opentelemetry)).parents[1]


def kinesalite():
    return _find("kinesalite", "kinesalite@3.3.3", "node_modules/.bin", "npm", _install_from_npm)


def moto():
    """Never from the PATH: moto installs this command even without the packages that it needs."""
    return _find("bin/moto_server", "moto-5.2.7", ".", sys.executable, _install_moto)


def kcat():
    return _find("kcat", "kafkacat-1.7.1", "bin", "micromamba", _install_from_conda)


def confluent_kafka():
    """A Python that has this package."""
    return _find("bin/python", "confluent-kafka-2.17.0", ".", sys.executable, _install_in_environment)


def postgresql(folder: Path) -> Path:
    """The folder of its programs: Debian's, or else a new installation below `folder`.

    The server does not run as root, and another user may not reach the target directory.
    """
    if installed := list(Path("/usr/lib/postgresql").glob("*/bin/postgres")):
        return max(installed).parent
    if not shutil.which("micromamba"):
        pytest.skip("PostgreSQL is missing: install Debian's, or micromamba, with which the tests fetch it")
    _install_from_conda(prefix := folder / "postgresql-18.6")
    return prefix / "bin"


def psycopg() -> str:
    """A folder for `PYTHONPATH`."""
    return str(Path(_find("psycopg/__init__.py", "psycopg-3.3.11", ".", sys.executable, _install_psycopg)).parents[1])


def logrotate():
    return _find("logrotate", "logrotate", "usr/sbin", "apt-get", _install_logrotate)


@functools.cache
def _find(name, folder, bin_folder, installer, install):
    if path := shutil.which(name):
        return path
    tools = Path(os.environ.get("CARGO_TARGET_DIR") or Path.home() / ".cache/anabranch/target") / "tools"
    tools.mkdir(parents=True, exist_ok=True)
    path = tools / folder / bin_folder / name
    # Tests run in several processes.
    with (tools / f"{folder}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not path.is_file():
            if not shutil.which(installer):
                pytest.skip(f"{name} is missing: put it on the PATH, or {installer}, with which the tests fetch it")
            install(tools / folder)
    return str(path)


def _install_from_conda(prefix):
    """The prefix is named PACKAGE-VERSION."""
    package = "=".join(prefix.name.rsplit("-", 1))
    run("micromamba", "create", "--quiet", "--yes", "--channel", "conda-forge", "--prefix", prefix, package)


def _install_from_npm(prefix):
    """The prefix is named PACKAGE@VERSION."""
    run("npm", "install", "--ignore-scripts", "--no-audit", "--prefix", prefix, prefix.name)


def _install_moto(prefix):
    """An environment of its own, with only what its server needs for Kinesis and DynamoDB."""
    run(sys.executable, "-m", "venv", prefix)
    run(prefix / "bin/pip", "install", prefix.name.replace("-", "[dynamodb]=="), "flask==3.1.3", "flask-cors==6.1.0")


def _install_auditwheel(prefix):
    run(sys.executable, "-m", "venv", prefix)
    run(prefix / "bin/pip", "install", prefix.name.replace("-", "=="), "packaging==26.4", "pyelftools==0.33")


def _install_in_environment(prefix):
    """The prefix is named PACKAGE-VERSION."""
    run(sys.executable, "-m", "venv", prefix)
    run(prefix / "bin/pip", "install", "==".join(prefix.name.rsplit("-", 1)))


def _install_from_debian(prefix):
    """The prefix is named after the package."""
    prefix.mkdir(exist_ok=True)
    _unpack(prefix.name, prefix)


def _install_opentelemetry(prefix):
    """It uses boto3, grpcio and protobuf of the tests' own environment."""
    pins = Path(__file__).with_name("opentelemetry-requirements.txt")
    run(sys.executable, "-m", "pip", "install", "--no-deps", "--target", prefix, "--requirement", pins)


def _install_psycopg(prefix: Path) -> None:
    run(sys.executable, "-m", "pip", "install", "--target", prefix, prefix.name.replace("-", "[binary]=="))


def _install_prometheus(prefix):
    """Unpacks the distribution's packages, which starts no service. conda-forge's package lacks promtool."""
    prefix.mkdir(exist_ok=True)
    for package in ("prometheus", "promtool"):
        # Older distributions have both programs in the first package.
        if not (prefix / "usr/bin" / package).is_file():
            _unpack(package, prefix)


def _install_logrotate(prefix):
    """Also unpacks the library that a small system lacks. `LD_LIBRARY_PATH` must name its directory."""
    prefix.mkdir(exist_ok=True)
    for package in ("libpopt0", "logrotate"):
        _unpack(package, prefix)


def _unpack(package, prefix):
    download = run("apt-get", "download", package, cwd=prefix, check=False)
    if download.returncode:
        print(download.stderr)
        pytest.skip(f"cannot download {package}: put {prefix.name} on the PATH, or run `sudo apt-get update`")
    [archive] = prefix.glob("*.deb")
    run("dpkg", "--extract", archive, prefix)
    archive.unlink()
