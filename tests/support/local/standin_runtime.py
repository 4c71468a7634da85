"""The stand-in server as a `Runtime` of the local engine, and its model packages."""

import json
import sys
from pathlib import Path
from typing import Any

from sluice_core.types import Revision
from sluice_operator.backend.local.runtime import ModelServerSpec, ServingRuntime

from support.local import standin_server


class StandInRuntime:
    """Reads the same two files as the real one."""

    def prepare(self, folder: Path, placement: ModelServerSpec) -> tuple[str, ...]:
        ServingRuntime(python=Path(sys.executable)).prepare(folder, placement)
        return (sys.executable, "-S", standin_server.__file__, str(folder))


def standin(folder: Path, name: str, **behaviour: Any) -> Revision:
    """A revision whose server has the given behaviour."""
    model = folder / name
    model.mkdir(parents=True, exist_ok=True)
    revision = Revision(name=name, uri=str(model), digest=f"sha256:{0:064x}")
    behave(revision, **behaviour)
    return revision


def behave(revision: Revision, **behaviour: Any) -> None:
    """From now on the server behaves like this."""
    fresh = Path(revision.uri) / "behaviour.new"
    fresh.write_text(json.dumps(behaviour))
    fresh.rename(Path(revision.uri) / "behaviour.json")


def received(revision: Revision) -> list[dict[str, Any]]:
    """The requests that the server received, in order."""
    file = Path(revision.uri) / "received.jsonl"
    return [json.loads(line) for line in file.read_text().splitlines()] if file.exists() else []
