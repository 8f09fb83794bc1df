"""A real Prometheus that scrapes nodes and evaluates rules every second."""

import contextlib
import json
import math
import subprocess
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import programs
import yaml
from cluster import free_address, page, wait_until

Query = Callable[[str], list[dict[str, Any]]]


@contextlib.contextmanager
def serve(apis: Sequence[str], rules: str, folder: Path) -> Iterator[Query]:
    """Yields a function that gives the series of an instant query. `rules` is the text of a rule file."""
    (folder / "alerts.yaml").write_text(rules)
    targets = [api.removeprefix("http://") for api in apis]
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yaml"],
        "scrape_configs": [{"job_name": "anabranch", "static_configs": [{"targets": targets}]}],
    }
    (folder / "prometheus.yaml").write_text(yaml.safe_dump(config))
    address = free_address()
    options = ["--config.file=prometheus.yaml", "--storage.tsdb.path=series", f"--web.listen-address={address}"]

    def series(expression: str) -> list[dict[str, Any]]:
        path = f"/api/v1/query?{urlencode({'query': expression})}"
        response = wait_until(lambda: page(f"http://{address}", path), f"a result of {expression}")
        return [each for each in json.loads(response)["data"]["result"] if not math.isnan(float(each["value"][1]))]

    with subprocess.Popen([programs.prometheus(), *options, "--log.level=warn"], cwd=folder) as process:
        try:
            wait_until(lambda: len(series("up == 1")) == len(targets), "a scrape of every node")
            yield series
        finally:
            process.kill()
