"""The programs of docs/guides/libraries.md."""

import re
import shutil
from pathlib import Path

import programs
import pytest
from programs import ROOT


def program(language: str, heading: str) -> str:
    section = (ROOT / "docs/guides/libraries.md").read_text().split(f"\n## {heading}\n")[1]
    return re.findall(f"```{language}\n(.*?)```", section, re.DOTALL)[0]


def build_go(text: str, folder: Path) -> Path:
    """Builds it with the library of this checkout."""
    go = shutil.which("go") or pytest.skip("go is missing: install Go 1.27 or newer")
    library = ROOT / "clients/go"
    module = (library / "go.mod").read_text().replace("module anabranch", "module service")
    (folder / "go.mod").write_text(f"{module}\nrequire anabranch v0.0.0\nreplace anabranch => {library}\n")
    shutil.copy(library / "go.sum", folder)
    (folder / "main.go").write_text(text)
    programs.run(go, "build", "-buildvcs=false", cwd=folder)
    return folder / "service"
