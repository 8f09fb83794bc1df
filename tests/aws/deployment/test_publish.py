"""`cargo xtask release publish` against a real registry on loopback, which requires TLS and a login."""

import hashlib
import io
import json
import os
import re
import secrets
import subprocess
import tarfile
from pathlib import Path

import programs
import pytest
import yaml
from authorities import Authority

USER, PASSWORD = "Octo-Cat", "letmein"
# The registry accepts only bcrypt.
PASSWORD_HASH = "$2y$04$abcdefghijklmnopqrstuuPT0cs.zGMMB9aUG3xKmxLeI//6s0m5C"
LOGIN = {"REGISTRY_USER": USER, "REGISTRY_PASSWORD": PASSWORD}
OCI = "application/vnd.oci.image"


class _Registry:
    def __init__(self, host, folder, authority):
        self.host, self.folder = host, folder
        tools = [str(Path(program).parent) for program in (programs.helm(), programs.skopeo())]
        self.environment = {name: value for name, value in os.environ.items() if name not in LOGIN} | {
            "PATH": os.pathsep.join([os.environ["PATH"], *tools]),
            "SSL_CERT_FILE": str(authority.certificate),
            # None of the user's own logins.
            "REGISTRY_AUTH_FILE": str(folder / "absent/login.json"),
            "HELM_REGISTRY_CONFIG": str(folder / "absent/login.json"),
            "DOCKER_CONFIG": str(folder / "absent"),
        }
        self.reader = dict.fromkeys(["REGISTRY_AUTH_FILE", "HELM_REGISTRY_CONFIG"], str(folder / "reader.json"))
        self.run("skopeo", "login", "--username", USER, "--password", PASSWORD, host)

    def run(self, *command, **options):
        """Runs a program that is logged in."""
        return programs.run(*command, env=self.environment | self.reader, **options)

    def publish(self, release, repository, variables=LOGIN, check=True):
        command = ["cargo", "xtask", "release", "publish", release, repository]
        return programs.run(*command, env=self.environment | variables, cwd=programs.ROOT, check=check)

    def tags(self, repository):
        listed = self.run("skopeo", "list-tags", f"docker://{repository}", check=False)
        assert listed.returncode == 0 or re.search("404|name not known", listed.stderr), listed.stderr
        return sorted(json.loads(listed.stdout)["Tags"]) if listed.returncode == 0 else []

    def manifest(self, name):
        return self.run("skopeo", "inspect", "--raw", f"docker://{name}").stdout


@pytest.fixture(scope="module")
def registry(tmp_path_factory):
    folder = tmp_path_factory.mktemp("registry")
    authority = Authority(folder, "ca")
    certificate, key = authority.issue(folder / "registry", "IP:127.0.0.1")
    (folder / "users").write_text(f"{USER}:{PASSWORD_HASH}\n")
    config = {
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": str(folder / "data")}},
        "auth": {"htpasswd": {"realm": "tests", "path": str(folder / "users")}},
        "http": {"addr": "127.0.0.1:0", "tls": {"certificate": str(certificate), "key": str(key)}},
    }
    (folder / "config.yml").write_text(yaml.safe_dump(config))

    command = [programs.registry(), "serve", folder / "config.yml"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as process:
        try:
            host = next(match[1] for line in process.stderr if (match := re.search(r"listening on ([\d.:]+)", line)))
            # The registry would block on a full pipe.
            with subprocess.Popen(["cat"], stdin=process.stderr, stdout=subprocess.DEVNULL) as drain:
                try:
                    yield _Registry(host, folder, authority)
                finally:
                    drain.terminate()
        finally:
            process.terminate()


@pytest.fixture
def repository(registry):
    return f"{registry.host}/owner/{secrets.token_hex(4)}"


def _tar(files):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return archive.getvalue()


def _files(archive):
    with tarfile.open(archive) as tar:
        return {entry.name: tar.extractfile(entry).read() for entry in tar if entry.isfile()}


def _image(version):
    """An OCI archive with random contents, shaped as Buildx's: two architectures, each with an attestation."""
    files = {"oci-layout": b'{"imageLayoutVersion": "1.0.0"}'}

    def blob(media_type, content):
        content = content if isinstance(content, bytes) else json.dumps(content).encode()
        digest = hashlib.sha256(content).hexdigest()
        files[f"blobs/sha256/{digest}"] = content
        return {"mediaType": media_type, "digest": f"sha256:{digest}", "size": len(content)}

    def listing(kind, **fields):
        return blob(f"{OCI}.{kind}.v1+json", {"schemaVersion": 2, "mediaType": f"{OCI}.{kind}.v1+json", **fields})

    def manifest(layer, **platform):
        config = blob(f"{OCI}.config.v1+json", platform | {"rootfs": {"type": "layers", "diff_ids": [layer["digest"]]}})
        return listing("manifest", config=config, layers=[layer]) | {"platform": platform}

    manifests = []
    for architecture in ("amd64", "arm64"):
        layer = blob(f"{OCI}.layer.v1.tar", _tar({"usr/local/bin/anabranch": secrets.token_bytes(4096)}))
        manifests.append(manifest(layer, os="linux", architecture=architecture))
        statement = blob("application/vnd.in-toto+json", {"subject": [manifests[-1]["digest"]]})
        manifests.append(manifest(statement, os="unknown", architecture="unknown"))
    index = listing("index", manifests=manifests) | {"annotations": {"org.opencontainers.image.ref.name": version}}
    return _tar(files | {"index.json": json.dumps({"schemaVersion": 2, "manifests": [index]}).encode()})


def _package_chart(folder, version, app_version):
    versions = ["--version", version, "--app-version", app_version]
    programs.run(programs.helm(), "package", programs.CHART, *versions, "--destination", folder)


def _write_checksums(folder):
    """They also list files that the workflow does not download."""
    names = sorted(path.name for path in folder.glob("anabranch*"))
    (folder / "SHA256SUMS").write_text(programs.run("sha256sum", *names, cwd=folder).stdout + f"{'0' * 64}  a.deb\n")


def _release(parent, version):
    folder = parent / f"release: {secrets.token_hex(4)}"
    folder.mkdir()
    (folder / f"anabranch-{version}-image.tar").write_bytes(_image(version))
    _package_chart(folder, version, version)
    _write_checksums(folder)
    return folder


def the_pulled_image_and_chart_match_the_release_and_the_chart_names_the_image(registry, tmp_path):
    release = _release(tmp_path, "1.2.3")
    (tmp_path / "tmp").mkdir()
    done = registry.publish(release, f"{registry.host}/Octo-Org/Anabranch", LOGIN | {"TMPDIR": str(tmp_path / "tmp")})
    image = f"{registry.host}/octo-org/anabranch"
    chart = f"oci://{image}/charts/anabranch"
    assert done.stdout.split() == [f"{image}:1.2.3", f"{chart}:1.2.3", f"{image}:latest"]
    assert PASSWORD not in done.stderr
    assert not list((tmp_path / "tmp").rglob("*.json")) and not (registry.folder / "absent/login.json").exists()

    copy = ["skopeo", "--insecure-policy", "copy", "--all", "--preserve-digests"]
    registry.run(*copy, f"docker://{image}:1.2.3", f"oci:{tmp_path}/image")
    pulled = {f"blobs/sha256/{path.name}": path.read_bytes() for path in tmp_path.glob("image/blobs/sha256/*")}
    original = _files(release / "anabranch-1.2.3-image.tar")
    assert pulled == {name: content for name, content in original.items() if name.startswith("blobs/")}

    registry.run("helm", "pull", chart, "--version", "1.2.3", "--destination", tmp_path)
    expected = _files(release / "anabranch-1.2.3.tgz")
    values = expected["anabranch/values.yaml"]
    expected["anabranch/values.yaml"] = values.replace(b"repository: anabranch", f"repository: {image}".encode())
    assert _files(tmp_path / "anabranch-1.2.3.tgz") == expected
    rendered = registry.run("helm", "template", "anabranch", chart).stdout
    assert set(re.findall(r' image: "(.*)"', rendered)) == {f"{image}:1.2.3"}


def latest_follows_the_highest_version_and_never_a_pre_release(registry, repository, tmp_path):
    registry.publish(_release(tmp_path, "0.9.0-rc.1"), repository)
    assert registry.tags(repository) == ["0.9.0-rc.1"]

    for version, latest in [("0.9.0", "0.9.0"), ("0.10.0", "0.10.0"), ("0.11.0-rc.1", "0.10.0"), ("0.9.1", "0.10.0")]:
        registry.publish(_release(tmp_path, version), repository)
        assert registry.manifest(f"{repository}:latest") == registry.manifest(f"{repository}:{latest}")

    template = ["helm", "template", "anabranch", f"oci://{repository}/charts/anabranch"]
    assert f'"{repository}:0.10.0"' in registry.run(*template).stdout
    assert f'"{repository}:0.11.0-rc.1"' in registry.run(*template, "--version", "0.11.0-rc.1").stdout


def a_repeated_run_completes_an_interrupted_one_and_then_changes_nothing(registry, repository, tmp_path):
    release = _release(tmp_path, "1.2.3")
    copy = ["skopeo", "--insecure-policy", "copy", "--all", "--preserve-digests"]
    registry.run(*copy, "oci-archive:anabranch-1.2.3-image.tar", f"docker://{repository}:1.2.3", cwd=release)
    names = [f"{repository}:1.2.3", f"{repository}:latest", f"{repository}/charts/anabranch:1.2.3"]

    first = registry.publish(release, repository)
    before = [registry.manifest(name) for name in names]
    assert registry.publish(release, repository).stdout == first.stdout
    assert [registry.manifest(name) for name in names] == before


@pytest.mark.parametrize("changed", ["image", "chart"])
def a_published_version_is_not_replaced(registry, repository, tmp_path, changed):
    release = _release(tmp_path, "1.2.3")
    registry.publish(release, repository)
    names = [f"{repository}:1.2.3", f"{repository}:latest", f"{repository}/charts/anabranch:1.2.3"]
    before = [registry.manifest(name) for name in names]

    if changed == "image":
        (release / "anabranch-1.2.3-image.tar").write_bytes(_image("1.2.3"))
    else:
        _package_chart(release, "1.2.3", app_version="1.2.4")
    _write_checksums(release)
    done = registry.publish(release, repository, check=False)
    assert done.returncode == 1 and f"the registry has another {changed} as " in done.stderr
    assert [registry.manifest(name) for name in names] == before


@pytest.mark.parametrize("below", ["", "/charts/anabranch"])
def a_version_that_the_registry_cannot_serve_is_not_taken_for_absent(registry, repository, tmp_path, below):
    release = _release(tmp_path, "1.2.3")
    registry.publish(release, repository)
    stored = registry.folder / "data/docker/registry/v2/repositories" / f"{repository.partition('/')[2]}{below}"
    link = stored / "_manifests/tags/1.2.3/current/link"
    link.write_text("unreadable")

    done = registry.publish(release, repository, check=False)
    assert done.returncode == 1 and "cannot check whether" in done.stderr
    assert link.read_text() == "unreadable"


def the_users_own_login_works_without_the_variables(registry, repository, tmp_path):
    registry.publish(_release(tmp_path, "1.2.3"), repository, registry.reader)
    assert registry.tags(f"{repository}/charts/anabranch") == ["1.2.3"]


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({}, "needs write access for REGISTRY_USER"),
        ({"REGISTRY_USER": USER}, "set REGISTRY_PASSWORD too"),
        (LOGIN | {"REGISTRY_PASSWORD": "wrong"}, "check REGISTRY_USER and REGISTRY_PASSWORD"),
    ],
)
def a_missing_or_wrong_login_is_named(registry, repository, tmp_path, variables, message):
    done = registry.publish(_release(tmp_path, "1.2.3"), repository, variables, check=False)
    assert done.returncode == 1 and message in done.stderr
    assert registry.tags(repository) == []


@pytest.mark.parametrize("name", ["anabranch-1.2.3-image.tar", "anabranch-1.2.3.tgz"])
def nothing_is_pushed_if_a_file_is_corrupt(registry, repository, tmp_path, name):
    release = _release(tmp_path, "1.2.3")
    os.truncate(release / name, 1000)
    done = registry.publish(release, repository, check=False)
    assert done.returncode == 1 and f"{name} does not match its checksum" in done.stderr
    assert registry.tags(repository) == []
