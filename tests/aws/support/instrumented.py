"""Runs the manual's Python programs under OpenTelemetry's own instrumentation."""

import re
import shlex
import sys
import textwrap
from pathlib import Path

import programs
from data_commands import Commands
from python_library import FOLDER


def code_blocks(page: str, language: str) -> list[str]:
    text = (programs.ROOT / "docs" / page).read_text()
    return [textwrap.dedent(block) for block in re.findall(f"```{language}\n(.*?)```", text, re.DOTALL)]


def command(page: str, program: Path) -> list[str]:
    """The command line with which `page` runs `program`."""
    lines = "".join(code_blocks(page, "sh")).splitlines()
    [(launcher, *options, _, _)] = [shlex.split(line) for line in lines if line.endswith(f" python {program.name}")]
    return [sys.executable, str(programs.opentelemetry() / "bin" / launcher), *options, sys.executable, str(program)]


def environment(api: str, collector_url: str) -> dict[str, str]:
    variables = {
        "PYTHONPATH": f"{programs.opentelemetry()}:{FOLDER}",
        "OTEL_EXPORTER_OTLP_ENDPOINT": collector_url,
        "AWS_ENDPOINT_URL_KINESIS": api,
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_ACCESS_KEY_ID": "any",
        "AWS_SECRET_ACCESS_KEY": "any",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    return Commands(api, **variables).environment
