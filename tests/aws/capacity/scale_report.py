"""The table and the chart of the scale-out benchmark."""

import statistics
from dataclasses import dataclass

MIB = 1 << 20
FOLLOWERS = 2
WIDTH = 720
MARGIN = 16
LINE = 20
BAR_X = 100
BAR_MAX = 460
# The chart has its own background, because a page's theme may differ from the browser's.
STYLE = (
    "text{font:13px sans-serif;fill:#1f2328}.title{font-weight:bold}.page{fill:#fff}.bar{fill:#0969da}"
    "@media(prefers-color-scheme:dark){text{fill:#e6edf3}.page{fill:#0d1117}.bar{fill:#4493f8}}"
)


@dataclass(frozen=True)
class Result:
    nodes: int
    # Only those with shards.
    groups: int
    # Accepted bytes per second, in each window.
    rates: list[float]
    # The use of each link in each direction, from 0 to 1.
    links: list[float]
    cpu: float
    settle_seconds: float
    rejected_while_growing: int
    rejected_at_full_load: int

    @property
    def rate(self) -> float:
        return statistics.median(self.rates)

    @property
    def transfers(self) -> float:
        """How often a record passes between nodes: to each follower, and to the leader unless that is its gateway."""
        return FOLLOWERS + (self.nodes - 1) / self.nodes

    def raw(self, first: Result) -> float:
        return self.rate / first.rate

    def adjusted(self, first: Result) -> float:
        """The ratio if gateways forwarded the same share of puts as in `first`."""
        return self.raw(first) * self.transfers / first.transfers


def table(results: list[Result]) -> str:
    first = results[0]
    columns = [
        {
            "nodes": f"{result.nodes}",
            "accepted MiB/s": f"{result.rate / MIB:.1f}",
            "range of the windows": f"{min(result.rates) / MIB:.1f} to {max(result.rates) / MIB:.1f}",
            "ratio, raw": f"{result.raw(first):.2f}",
            "ratio, allowing for forwarded puts": f"{result.adjusted(first):.2f}",
            "groups with shards": f"{result.groups}",
            "use of the links, mean": f"{statistics.mean(result.links) * 100:.0f} %",
            "use of the busiest link": f"{max(result.links) * 100:.0f} %",
            "use of the machine's CPU": f"{result.cpu * 100:.0f} %",
            "seconds until the last move": f"{result.settle_seconds:.0f}",
            "puts resent while growing": f"{result.rejected_while_growing:,}",
            "puts resent at full load": f"{result.rejected_at_full_load:,}",
        }
        for result in results
    ]
    head, *rows = (f"| {name} | {' | '.join(column[name] for column in columns)} |" for name in columns[0])
    return "\n".join([head, "|---" * (len(columns) + 1) + "|", *rows, ""])


def chart(results: list[Result], megabits: int) -> str:
    """An SVG document with a panel for each ratio. Both have one scale, which starts at zero."""
    first = results[0]
    panels = {
        f"Accepted rate of one stream, with {megabits} Mbit/s per node": [
            (result.raw(first), f" ({result.rate / MIB:.1f} MiB/s)") for result in results
        ],
        "Allowing for forwarded puts": [(result.adjusted(first), "") for result in results],
    }
    longest = max(result.adjusted(first) for result in results)
    body = ""
    y = 0
    for title, bars in panels.items():
        y += LINE + LINE // 2
        body += f"<text class='title' x='{MARGIN}' y='{y}'>{title}</text>\n"
        for result, (ratio, note) in zip(results, bars, strict=True):
            y += LINE
            length = ratio / longest * BAR_MAX
            body += (
                f"<text x='{MARGIN}' y='{y}'>{result.nodes} nodes</text>"
                f"<rect class='bar' x='{BAR_X}' y='{y - 12}' width='{length:.1f}' height='14'/>"
                f"<text x='{BAR_X + 6 + length:.1f}' y='{y}'>{ratio:.2f}&#215;{note}</text>\n"
            )
    size = f"width='{WIDTH}' height='{y + MARGIN}'"
    return (
        f"<svg xmlns='http://www.w3.org/2000/svg' {size} viewBox='0 0 {WIDTH} {y + MARGIN}'>\n"
        f"<style>{STYLE}</style>\n<rect class='page' {size} rx='6'/>\n{body}</svg>\n"
    )
