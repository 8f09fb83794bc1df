"""How well a cluster served in chaos: how often writers were served, and for how long they were not."""

import statistics

# Availability is counted as AWS does, in smaller windows.
WINDOW_SECONDS = 5
# How many of the longest times without a stored record are told, with what was done meanwhile.
LONGEST = 3
# A group that has stored nothing for so long may have no open shard that a key leads to.
IN_USE_SECONDS = 1


class Availability:
    """When records were stored, by `calls`, of which some were: (began, answered, shards)."""

    def __init__(self, calls, spans, began, ended):
        self.spans, self.ended = spans, ended
        answered = sorted(at for _, at, _ in calls if began <= at <= ended)
        self.windows = max(1, int((ended - began) / WINDOW_SECONDS))
        self.served = {int((at - began) / WINDOW_SECONDS) for at in answered}.intersection(range(self.windows))
        # Those in which faults concerned one node alone.
        self.single = {nth for nth in range(self.windows) if _is_single(spans, began + nth * WINDOW_SECONDS, ended)}
        moments = [began, *answered, ended]
        self.gaps = sorted(zip(moments, moments[1:]), key=lambda gap: gap[0] - gap[1])

    def unserved_with_one_faulty(self):
        """The share of the windows without a stored record although the fault was one node's alone."""
        return len(self.single - self.served) / max(1, len(self.single))

    def rows(self):
        return [
            (f"windows of {WINDOW_SECONDS} s with records stored", _share(len(self.served), self.windows)),
            ("of those with faults of one node alone", _share(len(self.served & self.single), len(self.single))),
            *(("longest times without any", _gap(self.spans, *gap, self.ended)) for gap in self.gaps[:LONGEST]),
        ]


def _gap(spans, since, until, ended):
    """How long it was, and what was done then, and how many seconds after its begin."""
    meanwhile = [f"{span.told} from {span.began - since:.1f} s" for span in _during(spans, since, until, ended)]
    return f"{until - since:.1f} s: {'; '.join(meanwhile) or 'nothing was done'}"


def after_killed_leaders(calls, spans, groups):
    """A row about the time from the kill of a leader until its group has stored what was sent afterwards, of groups
    that were in use; `groups` by shard."""
    gaps = []
    killed = [span for span in spans if span.leader_of is not None]
    for span in killed:
        of_group = [(began, at) for began, at, shards in calls if span.leader_of in map(groups.get, shards)]
        later = [at for began, at in of_group if began >= span.killed_at]
        if later and any(span.killed_at - IN_USE_SECONDS <= at <= span.killed_at for _, at in of_group):
            gaps.append(min(later) - span.killed_at)
    told = f"0 of {len(killed)}"
    if gaps:
        told = f"median {statistics.median(gaps):.2f} s, worst {max(gaps):.2f} s, {len(gaps)} of {len(killed)}"
    return [("until the group of a killed leader stores", told)]


def _is_single(spans, at, ended):
    """Whether in the window from `at` on something was done, and to one node only each time."""
    within = _during(spans, at, at + WINDOW_SECONDS, ended)
    return bool(within) and all(span.single for span in within)


def _during(spans, since, until, ended):
    """What was done in that time, or before it with nothing since."""
    ends = [span.began for span in spans[1:]] + [ended]
    return [span for span, end in zip(spans, ends) if span.began < until and end > since]


def _share(part, whole):
    return f"{part} of {whole}, {part / whole:.1%}" if whole else "none"
