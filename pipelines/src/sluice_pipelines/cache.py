"""Reuse the outputs of earlier steps.

A step is identified by its arguments, in which a source is only a path. The content key is
therefore an argument of the first step. That step's outputs are new files, which invalidates all
later steps. In a cluster, the `fingerprint` step computes the key.
"""

import contextlib
import hashlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from sluice_components.artifacts import Artifact, ClassificationMetrics, Metrics
from sluice_components.project.config import Project

from sluice_pipelines.step_call import Values, decode_values, encode_values


def content_key(project: Project, base: Path | str) -> str:
    """Return a SHA-256 of the sources (even missing ones), Sluice's code and the environment."""
    # `sluice gc` and `sluice erase` use this module, and these imports are slow.
    from sluice_components import environment  # noqa: PLC0415
    from sluice_components.ingest.fingerprint import content_digests  # noqa: PLC0415

    return environment.digest_json(
        {
            "sources": content_digests(base, project.sources),
            "code": environment.source_digest((*environment.OUR_SOURCE, "sluice_pipelines")),
            "environment": environment.environment()["digest"],
        }
    )


class StepCache:
    """One JSON file for each finished step, which describes its outputs."""

    def __init__(self, folder: Path, outputs: Path) -> None:
        """Use the entries in `folder` whose artifacts are in `outputs`."""
        self._folder = folder
        self._outputs = outputs.resolve()

    @staticmethod
    def build_key(task: str, environment: Any, arguments: Values) -> str:
        """Return the key of a task that runs in an environment with these arguments."""
        text = json.dumps([task, environment, encode_values(arguments)], sort_keys=True)
        return hashlib.sha256(text.encode()).hexdigest()

    def find(self, key: str) -> Values | None:
        """Return the stored outputs, or None if they are unknown, damaged or gone."""
        try:
            outputs = decode_values(json.loads((self._folder / f"{key}.json").read_bytes()))
        except (OSError, ValueError):
            return None
        artifacts = (one for one in outputs.values() if isinstance(one, Artifact))
        if not all(map(self._is_present, artifacts)):
            return None
        with contextlib.suppress(OSError):  # `sluice gc` keeps what was used recently
            (self._folder / f"{key}.json").touch()
        return outputs

    def store(self, key: str, outputs: Values) -> None:
        """Store a step's outputs. If that fails, the step runs again next time."""
        with contextlib.suppress(OSError):
            self._folder.mkdir(parents=True, exist_ok=True)
            (self._folder / f"{key}.json").write_text(json.dumps(encode_values(outputs)), "utf-8")

    def list_entries(self) -> Iterator[tuple[Path, set[Path]]]:
        """Yield the file of each entry, with the folders of the runs that have its outputs."""
        for entry in sorted(self._folder.glob("*.json")):
            outputs: Values = {}
            with contextlib.suppress(OSError, ValueError):
                outputs = decode_values(json.loads(entry.read_bytes()))
            paths = (Path(one.path) for one in outputs.values() if isinstance(one, Artifact))
            yield entry, {self._outputs / path.parent.parent.name for path in paths}

    def _is_present(self, artifact: Artifact) -> bool:
        """Return whether an artifact exists in this workspace, which may have been copied."""
        path = Path(artifact.path).resolve()
        has_file = not isinstance(artifact, Metrics | ClassificationMetrics)
        return path.is_relative_to(self._outputs) and (path if has_file else path.parent).exists()
