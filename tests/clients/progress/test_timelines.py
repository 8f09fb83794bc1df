"""The judge of test_progress.py finds what is planted."""

from timelines import SHARDS, Timeline


def _run(seconds, delay=lambda _number: 0, **rules):
    timeline = Timeline("client", 0, **rules)
    arrivals = [(timeline.due(number) + delay(number), number) for number in range(seconds * SHARDS)]
    for time, number in sorted(arrivals):
        if time < seconds:
            timeline.note(time, number % SHARDS, number)
    return timeline


def _stall_of_one_shard(start, end):
    return lambda number: max(end - number // SHARDS, 0) if number % SHARDS == 2 and number // SHARDS >= start else 0


def a_prompt_client_has_no_pause():
    timeline = _run(100)
    assert (timeline.pause(0, 100), timeline.problems, timeline.has_all(99)) == (0, [], True)


def a_pause_of_one_shard_counts_from_its_first_waiting_record():
    timeline = _run(100, _stall_of_one_shard(10, 45))
    assert [timeline.pause(since, 100) for since in (0, 40, 50)] == [35, 5, 0]


def a_pause_counts_before_it_ends():
    timeline = _run(100, _stall_of_one_shard(60, 500))
    assert (timeline.pause(0, 100), timeline.has_all(59), timeline.has_all(60)) == (40, True, False)


def a_lost_record_stays_missing_and_a_late_one_breaks_the_order():
    assert not _run(100, lambda number: 500 * (number == 7)).has_all(1)
    assert _run(100, lambda number: 1.5 * (number == 7)).problems == ["record 7 came after 13"]


def a_repeat_may_only_go_back_as_far_as_documented():
    for rewind_seconds, number, problems in [(None, 599, 1), (12, 90 * SHARDS, 0), (12, 80 * SHARDS, 1)]:
        timeline = _run(100, rewind_seconds=rewind_seconds)
        timeline.note(130, number % SHARDS, number)
        assert (timeline.repeats, len(timeline.problems)) == (1, problems)


def no_repeat_may_precede_a_checkpoint():
    timeline = _run(100, rewind_seconds=float("inf"), checkpoints={0: 60})
    for number in (60, 61, 66):
        timeline.note(130, number % SHARDS, number)
    assert timeline.problems == ["record 60 was repeated after its checkpoint"]
