"""Small steps for tests of the graph and its executors."""

import os
import signal
import sys
from pathlib import Path
from typing import Any

from sluice_components.artifacts import Dataset, Input, Metrics, Model, Output
from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.progress import report_progress


def write(text: str, rows: Output[Dataset], counts: Output[Metrics]) -> int:
    report_progress("1 of\n2 parts")
    Path(rows.path).write_text(text)
    rows.metadata["sizes"] = [len(text)]
    counts.log_metric("letters", len(text))
    return len(text)


def describe(rows: Input[Dataset], plan: dict[str, Any], length: int) -> str:
    return repr([Path(rows.path).read_text(), rows.metadata, plan, length])


def load(model: Input[Model]) -> None:
    Path(model.path).read_bytes()


def misbehave(how: str) -> None:
    sys.stdout.write("last words\n")
    sys.stdout.flush()
    if how == "kill":
        os.kill(os.getpid(), signal.SIGKILL)
    if how == "exit":
        raise SystemExit
    if how == "memory":
        raise MemoryError
    raise ValueError(how)


def read_store(tries: str, failures: int, answer: str) -> None:
    with Path(tries).open("a") as file:
        file.write("x")
    if len(Path(tries).read_text()) <= failures:
        raise SourceError("no such column") if answer == "column" else StoreUnavailableError(answer)


def prepare() -> str:
    return ""


def attempt(prepared: str) -> str:
    return prepared
