"""With this folder in PYTHONPATH, a program appends its refused connections to $NETWORK_LOG."""

import os
import runpy
from pathlib import Path


def report(text: str) -> None:
    with Path(os.environ["NETWORK_LOG"]).open("a", encoding="utf-8") as log:
        log.write(f"{text}\n")


runpy.run_path(str(Path(__file__).parents[1] / "guard.py"))["Guard"](report).install()
