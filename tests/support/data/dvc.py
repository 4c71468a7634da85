"""A Git repository whose data DVC tracks. DVC has its own environment, as it has for users."""

import fcntl
import os
import subprocess
import sys
from functools import cache
from pathlib import Path

import pyarrow as pa

from support.data.lakes import write_csv
from support.house import ROOT

_REQUIREMENT = "dvc==3.67.1"
VARIABLES = {"DVC_NO_ANALYTICS": "1", "GIT_CONFIG_GLOBAL": os.devnull}


@cache
def install_dvc() -> Path:
    """Return a folder that has only the program `dvc`, after installing it if necessary."""
    home = Path.home() / ".cache" / "sluice" / _REQUIREMENT.replace("==", "-")
    home.mkdir(parents=True, exist_ok=True)
    with (home / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (home / "bin" / "dvc").exists():
            places = {"UV_TOOL_DIR": str(home / "tools"), "UV_TOOL_BIN_DIR": str(home / "bin")}
            python = Path(sys.executable).resolve()
            command = [
                ROOT / ".uv/bin/uv",
                "tool",
                "install",
                "-q",
                "--compile-bytecode",
                "--python",
                python,
            ]
            subprocess.run([*command, _REQUIREMENT], env=os.environ | places, check=True)
    return home / "bin"


def run_git(folder: Path, *arguments: str) -> str:
    author = ["-c", "user.name=Test", "-c", "user.email=test@example.org"]
    command = ["git", "-C", str(folder), *author, *arguments]
    return subprocess.check_output(command, env=os.environ | VARIABLES, text=True).strip()


def write_dvc(folder: Path, rows: pa.Table) -> dict:
    """Commit the rows, and remove them from the workspace."""
    if not (folder / ".git").exists():
        run_git(folder, "init", "-q", "-b", "main")
        (folder / ".dvc").mkdir()
        (folder / ".dvc" / "config").write_text("[core]\nanalytics = false\ncheck_update = false\n")
    write_csv(folder, rows)
    command = [install_dvc() / "dvc", "add", "-q", "t.csv"]
    subprocess.run(command, cwd=folder, env=os.environ | VARIABLES, check=True)
    (folder / "t.csv").unlink()
    run_git(folder, "add", ".dvc/config", "t.csv.dvc")
    run_git(folder, "commit", "-qm", "Update the data")
    return {"kind": "dvc", "path": "t.csv"}
