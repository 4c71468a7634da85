"""Stored state for the tests in `tests/corpus`, and the compact form of what they record."""

import json
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import datetime
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
import time_machine

from support.data.archives import extract_archive
from support.house import ROOT
from support.seams import Home, hold_lock

RECORDS = ROOT / "tests/unit/operator/local_mode/earlier"
"""The folder with the journals of earlier releases."""
_STATE = ROOT / "tests/contracts/earlier/state-093ff8c80.tar.xz"
_ARCHIVES = {
    "homes-e825806": RECORDS / "homes-0.1.0-e825806.tar.xz",
    "workspace": ROOT / "tests/unit/components/earlier/workspace-0.1.0-3f53815.tgz",
    "packages": ROOT / "tests/serving/earlier/packages-093ff8c80.tar.xz",
}
_HOMES = {
    "shadow": ("homes/shadow", "2026-01-01T00:00:21"),
    "canary": ("homes/approval", "2026-01-01T00:00:34"),
    "regression": ("homes-e825806/error", "2026-01-01T00:00:14"),
    "ledger": ("sqlite", "2027-01-04T12:00:00"),
}
"""Each stored state directory, and a time just after its last write."""
_RANDOM = r'(?<=Receipt )\w+|(?<=id: ")\w{32}(?=", time: "2027)|sluice-audit/(?!673964a0)[\w+/]+'
"""The ID of an erasure, and a signing key other than the stored one."""
_WIDTH = 300
"""A JSON value that is longer than this is recorded with one item per line."""


def extract_state(folder: Path) -> Path:
    """Extract what earlier releases stored, next to the input files of the corpus."""
    extract_archive(_STATE, folder)
    for name, archive in _ARCHIVES.items():
        extract_archive(archive, folder / name)
    shutil.copytree(ROOT / "tests/corpus/inputs", folder, dirs_exist_ok=True)
    pairs = (f"{n % 2},{(n + (n % 4 == 0)) % 2},{(n + (n % 9 == 0)) % 2}\n" for n in range(400))
    (folder / "pairs.csv").write_text("label,old,new\n" + "".join(pairs))
    return folder


@contextmanager
def enter_state(stored: Path, folder: Path, home: str, *, is_running: bool) -> Iterator[None]:
    """Work in a copy of the stored state, with a stopped clock in UTC and a fixed user.

    The state directory is `.sluice`. If `is_running`, its lock is held as a controller holds it.
    """
    source, time = _HOMES[home]
    shutil.copytree(stored, folder, ignore=shutil.ignore_patterns("homes*", "sqlite", "imports"))
    shutil.copytree(stored / source, folder / ".sluice").chmod(0o700)
    now = datetime.fromisoformat(time).replace(tzinfo=ZoneInfo("UTC"))
    with ExitStack() as stack:
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.chdir(folder)
        for name in ("LOGNAME", "USER"):
            patch.setenv(name, "jo")
        stack.enter_context(time_machine.travel(now, tick=False))
        if is_running:
            stack.enter_context(hold_lock(Home(root=folder / ".sluice")))
        yield


def format_json(value: object, indent: str = "") -> str:
    """Return JSON on few lines, in its original order."""
    text = json.dumps(value, ensure_ascii=False)
    if len(text) <= _WIDTH or not isinstance(value, dict | list):
        return text
    inner = indent + " "
    if isinstance(value, list):
        return "".join(f"\n{inner}- {format_json(one, inner)}" for one in value)
    lines = [""]
    for key, one in value.items():
        item = f"{key}: {format_json(one, inner)}"
        if lines[-1] and ("\n" in lines[-1] + item or len(lines[-1] + item) > _WIDTH):
            lines.append("")
        lines[-1] += f", {item}" if lines[-1] else item
    return "".join(f"\n{inner}{line}" for line in lines)


def normalize(text: str) -> str:
    """Mask the folder and random IDs, and round what depends on the processor."""
    text = text.replace(os.fspath(Path.cwd()), "<folder>")
    text = re.sub(_RANDOM, "<random>", text)
    return re.sub(r"\b\d+\.\d{10,}(e-?\d+)?", lambda found: f"{float(found[0]):.7g}", text)
