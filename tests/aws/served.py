"""The operations that are served, as docs/reference/compatibility.md lists them; `cargo xtask tidy` keeps its table true."""

import re
from pathlib import Path

PAGE = Path(__file__).resolve().parents[2] / "docs" / "reference" / "compatibility.md"


def operations():
    """Their names."""
    names = set(re.findall(r"^\| (\w+) \| yes \| yes \|", PAGE.read_text(), re.MULTILINE))
    assert "PutRecord" in names, f"{PAGE.name} has no table of operations"
    return names
