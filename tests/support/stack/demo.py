"""The two commands of docs/get-started/cluster.md, on the node."""

import json
import shlex
import subprocess
from pathlib import Path
from typing import Any

from support.house import ROOT


def run(*command: str) -> str:
    """Return what a command prints. It must succeed."""
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{done.stdout[-3000:]}\n{done.stderr[-3000:]}"
    return done.stdout


def install_quickstart(backend: str = "SeldonV2") -> str:
    """Install with default values, and return the demo command that the script prints."""
    printed = run("env", f"BACKEND={backend}", "sh", "tools/stack-up.sh")
    (demo,) = (line for line in printed.splitlines() if " demo " in line)
    return demo


def play_demo(command: str, folder: Path) -> dict[str, Any]:
    """Run the demo, check its outcomes and return its summary."""
    run(*shlex.split(command), "--out", str(folder))
    summary: dict[str, Any] = json.loads((folder / "summary.json").read_text())
    outcomes = [one["outcome"] for one in summary["rollouts"]]
    assert outcomes == ["Promoted", "RolledBack", "RolledBack"], outcomes
    assert summary["user_errors_outside_candidate"] == 0, summary
    assert all(one["replays_identically"] for one in summary["rollouts"]), summary
    return summary
