"""The manual's guides work in any order on one node, and print what the pages show.

A `sh` or `python` block is a step, unless it builds or starts Anabranch. A `text` block after a step is its output.
"""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import programs
import pytest
from channels.archive import Store
from node import binary

ROOT = Path(__file__).resolve().parents[3]
# Whole pages, or the section with the heading after `#`. The others need more tools, or run until they are stopped.
GUIDES = [
    "docs/getting-started.md",
    "docs/guides/clients.md",
    "docs/guides/command-line.md",
    "docs/guides/scaling.md",
    "docs/guides/kcl.md#Enhanced fan-out",
    "docs/guides/queues.md",
    "docs/operations/tls-and-keys.md#Encrypt a stream",
    "docs/guides/channels.md",
    "docs/operations/tiering.md",
]
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
CREATED_STREAM = re.compile(
    r"""(?: stream\ create\ | create-stream\ --stream-name\ | create_stream\((?:StreamName=)?" | CreateStreamRequest\(name="
        | anabranch\ dev\ .*--stream\ | inbound=\( ) ([\w-]+)""",
    re.VERBOSE,
)
USED_STREAM = re.compile(
    r"""(?: --stream(?:-name)?\ | --on-failure-stream\ | StreamName=" | StreamRef\(name=" | streamName\ =\ | "kinesisStream":\ "
        | anabranch\ (?:put|tail|consume|trigger|stream\ [a-z]+)\ ) ([a-z][\w-]*)""",
    re.VERBOSE,
)
# Only ends a hung test.
PAGE_SECONDS_MAX = 300


def _text(page):
    path, _, heading = page.partition("#")
    text = (ROOT / path).read_text()
    return text.split(f"\n## {heading}\n")[1].split("\n## ")[0] if heading else text


def _steps(page):
    """The page's steps as one shell script, and the output that the page shows for them."""
    script, shown, after_step = "", "", False
    for language, code in BLOCK.findall(_text(page)):
        is_step = language in ("sh", "python") and not code.startswith("cargo ") and "anabranch dev " not in code
        if is_step:
            script += code if language == "sh" else f"python -c {shlex.quote(code)}\n"
        elif language == "text" and after_step:
            shown += code
        after_step = is_step
    return script, shown


def _environment(node):
    """The variables that getting-started.md sets, and none of the user's own AWS settings."""
    needed = [binary(), sys.executable, programs.jq()]
    return {
        "PATH": os.pathsep.join([*(str(Path(program).parent) for program in needed), os.environ["PATH"]]),
        "ANABRANCH_ENDPOINT": node.api,
        "AWS_ENDPOINT_URL_KINESIS": node.api,
        "AWS_ACCESS_KEY_ID": "any",
        "AWS_SECRET_ACCESS_KEY": "any",
        "AWS_DEFAULT_REGION": "eu-central-1",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
    }


@pytest.fixture
def store():
    with Store() as running:
        yield running


def each_guide_creates_the_streams_that_it_uses_under_names_of_its_own():
    creators = {}
    guides = {str(path.relative_to(ROOT)) for path in (ROOT / "docs/guides").glob("*.md")}
    others = {page for page in GUIDES if not page.startswith("docs/guides/")}
    tools = {f"docs/reference/{tool}.md" for tool in ("agent", "multilang", "trigger")}
    for page in ["README.md", *sorted(guides | others | tools)]:
        code = "".join(code for language, code in BLOCK.findall(_text(page)) if language != "text")
        created = set(CREATED_STREAM.findall(code))
        assert set(USED_STREAM.findall(code)) <= created, f"{page} uses a stream that it does not create"
        for name in created:
            assert name not in creators, f"{creators[name]} and {page} both create {name}"
            creators[name] = page
    assert creators["orders"] == "docs/getting-started.md"


# The two orders put each guide before and after every other one.
@pytest.mark.parametrize("guides", [GUIDES, GUIDES[::-1]], ids=["forwards", "backwards"])
def the_guides_print_what_the_pages_show(guides, start_node, store, tmp_path):
    variables = store.variables | {"ANABRANCH_CHANNEL_BUCKET": "archive", "ANABRANCH_TIER": str(tmp_path / "tier")}
    node = start_node(data_dir=tmp_path / "anabranch-data", environment=variables)
    # The README lists all streams, so it needs a new node.
    for page in ["README.md", *guides]:
        script, shown = _steps(page)
        assert shown, f"{page} shows no output"
        script = script.replace("http://127.0.0.1:4567", node.api).replace("https://127.0.0.1:4568", node.tls)
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", script],
            cwd=tmp_path,
            env=_environment(node),
            capture_output=True,
            text=True,
            timeout=PAGE_SECONDS_MAX,
            check=False,
        )
        assert done.returncode == 0, f"{page}: {done.stderr}"
        assert done.stdout == shown, page
