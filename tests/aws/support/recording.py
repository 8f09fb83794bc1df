"""Records the metrics of real nodes while time is skipped, and evaluates the shipped rules on them with promtool."""

import json
import math
import re
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import programs
from cluster import PATIENCE_SECONDS, Member, page, wait_until
from node import Node
from skipped_time import MINUTE, SkippedTime

RULES = programs.ROOT / "deploy/prometheus/alerts.yaml"
# With longer steps, a rate over five minutes is zero at times, so no alert on such a rate can fire.
STEP_MINUTES = 4
# The shortest `for` of a rule. A state that lasts longer must be recorded.
SETTLING_SECONDS_MAX = 30

_NAME = re.compile(r"[a-zA-Z_:][\w:]*")
_LABEL = r'(\w+)=("(?:[^"\\]|\\.)*")'
_RESULT = re.compile(rf"\{{(?P<labels>(?:{_LABEL}(?:, )?)*)\}} (?P<value>[^,\s]+)")


@dataclass(frozen=True)
class Alert:
    """An alert that fired. Its minutes count from the start of the recording."""

    name: str
    labels: dict[str, str]
    first_minute: int
    last_minute: int


class Recording:
    """The samples that a Prometheus would hold. The nodes are the instances `node-0`, `node-1` and so on.

    The rules run once a minute. In the minutes between two scrapes, they see the earlier one again.
    A scrape is repeated until `is_settled` accepts its samples, by series, but not for long enough to hide an alert.
    `is_kept` can drop the lines of streams that would only slow the rules.
    Creating a recording skips the test on a machine without promtool.
    """

    def __init__(
        self,
        time: SkippedTime,
        nodes: Sequence[Node | Member],
        is_settled: Callable[[dict[str, float]], bool] = lambda _samples: True,
        is_kept: Callable[[str], bool] = lambda _line: True,
    ) -> None:
        self._promtool = programs.promtool()
        self._time = time
        self._nodes = list(nodes)
        self._is_settled = is_settled
        self._is_kept = is_kept
        self._began = time.now().timestamp()
        self._minutes = [self._scrape()]

    @property
    def minute(self) -> int:
        """The minute of the latest scrape."""
        return len(self._minutes) - 1

    def run(self, minutes: int, work: Callable[[], object] = lambda: None, step: int = STEP_MINUTES) -> None:
        """Skips `step` minutes, calls `work` and scrapes, until at least `minutes` have passed.

        A node updates some gauges in periodic tasks. They can be a step old, unless `work` waits for them.
        """
        for _ in range(math.ceil(minutes / step)):
            # The real time that has passed counts too, so the nodes' clocks stay in step with the minutes.
            due = self._began + (self.minute + step) * MINUTE
            self._time.skip(max(0, math.ceil(due - self._time.now().timestamp())))
            work()
            self._minutes += [self._minutes[-1]] * (step - 1) + [self._scrape()]

    def alerts(self, *names: str) -> list[Alert]:
        """The alerts with these names, or else all, that have fired so far. The earliest comes first."""
        selector = f'ALERTS{{alertstate="firing", alertname=~"{"|".join(names) or ".+"}"}}'
        times = f"timestamp({selector})[{self.minute + 1}m:1m]"
        ends = [f'label_replace({end}_over_time({times}) / 60, "end", "{end}", "", "")' for end in ("min", "max")]
        results = self.query(" or ".join(ends))

        alerts = []
        for labels, first in results:
            if labels["end"] == "min":
                [last] = [minute for other, minute in results if other == labels | {"end": "max"}]
                own = {name: value for name, value in labels.items() if name not in ("alertname", "alertstate", "end")}
                alerts.append(Alert(labels["alertname"], own, round(first), round(last)))
        return sorted(alerts, key=lambda alert: (alert.first_minute, alert.name))

    def query(self, expression: str, minute: int | None = None) -> list[tuple[dict[str, str], float]]:
        """The labels and values of an instant query, by default at the latest scrape. It can use recording rules."""
        used = set(_NAME.findall(f"{RULES.read_text()} {expression}"))
        case = {"expr": expression, "eval_time": f"{self.minute if minute is None else minute}m", "exp_samples": []}
        test = {"interval": "1m", "input_series": list(self._series(used)), "promql_expr_test": [case]}
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder) / "test.json"
            file.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": [test]}))
            done = programs.run(self._promtool, "test", "rules", file, check=False)
        if done.returncode == 0:
            return []

        # promtool prints a result only if it differs from the expected one, which is empty here.
        output = done.stdout + done.stderr
        _, found, results = output.partition(" got: ")
        assert found, output
        return [
            ({name: json.loads(value) for name, value in re.findall(_LABEL, result["labels"])}, float(result["value"]))
            for result in _RESULT.finditer(results)
        ]

    def _scrape(self) -> dict[str, float]:
        def settled() -> dict[str, float]:
            samples = self._samples()
            return samples if self._is_settled(samples) else {}

        samples: dict[str, float] = wait_until(settled, "settled samples", SETTLING_SECONDS_MAX)
        return samples

    def _samples(self) -> dict[str, float]:
        samples = {}
        for number, node in enumerate(self._nodes):
            target = f'job="anabranch",instance="node-{number}"'
            text = page(node.api, "/metrics", PATIENCE_SECONDS) if node.is_running() else None
            samples[f"up{{{target}}}"] = float(text is not None)
            for line in (text or "").splitlines():
                if line and not line.startswith("#") and self._is_kept(line):
                    series, value = line.rsplit(" ", 1)
                    name, _, labels = series.removesuffix("}").partition("{")
                    samples[f"{name}{{{target},{labels}}}"] = self._in_promtools_time(name, float(value))
        return samples

    def _in_promtools_time(self, name: str, value: float) -> float:
        """promtool's clock starts at 0. A timestamp of 0 stands for none."""
        is_timestamp = name.endswith(("_timestamp_seconds", "_start_time_seconds"))
        return value - self._began if is_timestamp and value else value

    def _series(self, names: set[str]) -> Iterator[dict[str, str]]:
        for series in sorted(set().union(*self._minutes)):
            if series.partition("{")[0] in names:
                values = (repr(samples[series]) if series in samples else "stale" for samples in self._minutes)
                yield {"series": series, "values": " ".join(values)}
