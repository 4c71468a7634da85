"""Carries the pins in the folder `digests` of earlier releases over into `status.identities`."""

from dataclasses import dataclass, replace
from pathlib import Path

from sluice_core.types import DesiredTraffic, ServingStatus, parse_pins
from sluice_kube.resources import Object

from sluice_operator.rollout.interfaces import ServingEngine

_ROLES = ("stable", "candidate", "previous", "standby", "undoTarget", "earlierUndoTarget")


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredPinsEngine:
    """A `ServingEngine` that reports each stored digest until the status has one."""

    engine: ServingEngine
    folder: Path
    status: Object

    def observe(self, name: str) -> ServingStatus:
        """See `ServingEngine.observe`. A deployment that is created again takes any package."""
        serving = self.engine.observe(name)
        if "stable" not in self.status:
            return serving
        used = {one.get("revision", {}).get("name", "") for one in self.status.get("history", ())}
        used.update(one["name"] for role in _ROLES if (one := self.status.get(role)))
        used.difference_update(parse_pins(self.status.get("identities", ())))
        files = filter(Path.is_file, (self.folder / one for one in sorted(used)))
        stored = parse_pins(f"{one.name}={one.read_text(errors='replace')}" for one in files)
        identities = {revision: f"{digest}#" for revision, digest in stored.items()}
        return replace(serving, identities={**identities, **serving.identities})

    def route(self, name: str, routing: DesiredTraffic) -> None:
        """See `ServingEngine.route`."""
        self.engine.route(name, routing)
