"""`constraints.txt`: the locked library versions, in a form that pip reads."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
HEAD = """\
# The library versions that Sluice is tested with: pip install . --constraint constraints.txt
# Generated from uv.lock by `make generate`.
"""


def export() -> str:
    """Return the version of every library that the wheel or one of its extras needs."""
    chosen = (
        "--frozen",
        "--all-packages",
        "--all-extras",
        "--no-default-groups",
        "--no-emit-local",
    )
    plain = ("--no-hashes", "--no-header", "--no-annotate", "--color", "never")
    command = [str(ROOT / ".uv" / "bin" / "uv"), "export", *chosen, *plain]
    return HEAD + subprocess.check_output(command, cwd=ROOT, text=True)
