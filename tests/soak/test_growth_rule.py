"""The rule by which the soak decides that a figure has levelled off."""

import levels


def a_constant_leak_is_found_but_a_plateau_and_a_sawtooth_are_not():
    shapes = {
        "never freed": lambda minute: 10 * minute,
        "leak above a base": lambda minute: 200 + 3 * minute,
        "plateau": lambda minute: 25 * min(minute, 65),
        "sawtooth": lambda minute: 250 + 25 * (minute % 10),
    }
    samples = {name: [(step / 6, shape(step / 6)) for step in range(720)] for name, shape in shapes.items()}
    assert levels.growing(samples, 120) == ["never freed", "leak above a base"]


def the_backups_must_fall_back_to_one_retention_period():
    def growing(pruned_minutes):
        sizes = [(minute, 25 * (minute - pruned_minutes * (minute >= 78))) for minute in range(120)]
        return levels.growing({levels.HOURLY: sizes}, 120)

    assert (growing(18), growing(9), growing(0)) == ([], [levels.HOURLY], [levels.HOURLY])
