"""Shifts the clock of single processes."""

import subprocess
from pathlib import Path

import clients
from data_commands import Commands


def shifted_clock(directory: Path, hours: float) -> dict[str, str]:
    """The variables that set a node's clock ahead."""
    library = directory / "shifted_clock.so"
    if not library.exists():
        source = Path(__file__).with_name("shifted_clock.c")
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    return {"LD_PRELOAD": str(library), "CLOCK_SHIFT_SECONDS": str(round(hours * 3600))}


def confirm_clock(api: str, variables: dict[str, str]) -> None:
    """Lets a cluster delete records by the clock that `variables` shift."""
    shift = {name: variables[name] for name in ("LD_PRELOAD", "CLOCK_SHIFT_SECONDS")}
    keys = {"AWS_ACCESS_KEY_ID": clients.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY}
    Commands(api, **shift, **keys).output("node", "confirm-clock")
