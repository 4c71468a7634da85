"""Makes Kubeflow's local cache go by content.

By itself it goes by paths, and so hands out stale results when a file changes in place. The key
made here is an argument of the first step; the outputs of that step, being new files, carry it to
all that follow. In a cluster a step of its own, `fingerprint`, makes such a key.
"""

import json
from pathlib import Path
from typing import Final

from sluice_components.environment import digest_json, environment, source_digest
from sluice_components.ingest.fingerprint import content_digests
from sluice_components.project.config import Project

_WITHOUT_FILE: Final = frozenset({"system.Metrics", "system.ClassificationMetrics"})


def content_key(project: Project, base: Path | str) -> str:
    """sha256 over sources, our own code and the environment; a missing source counts as such."""
    return digest_json(
        {
            "sources": content_digests(base, project.sources),
            "code": source_digest(("sluice_components", "sluice_package", "sluice_pipelines")),
            "environment": environment()["digest"],
        }
    )


def prepare_cache(cache: Path, outputs: Path) -> None:
    """Make what earlier runs have finished of use to the next one, however they ended."""
    drop_moved_entries(cache, outputs)
    create_metric_files(cache)


def drop_moved_entries(cache: Path, outputs: Path) -> None:
    """Drop what the cache knows of another workspace: this one was moved, or copied from there."""
    here = outputs.resolve()
    for entry in cache.glob("*.json"):
        known = json.loads(entry.read_text(encoding="utf-8")).values()
        places = [Path(o["uri"]).resolve() for o in known if isinstance(o, dict) and "uri" in o]
        if not all(place.is_relative_to(here) for place in places):
            entry.unlink(missing_ok=True)


def create_metric_files(cache: Path) -> None:
    """Create the files of cached metrics, which hold nothing but metadata.

    Kubeflow's cache takes an artifact without a file for a lost one, and would run every step that
    has metrics again.
    """
    for entry in cache.glob("*.json"):
        outputs = json.loads(entry.read_text(encoding="utf-8")).values()
        kinds = ((o, o.get("schema_title")) for o in outputs if isinstance(o, dict))
        for place in (Path(o["uri"]) for o, kind in kinds if kind in _WITHOUT_FILE):
            if place.parent.is_dir():
                place.touch()
