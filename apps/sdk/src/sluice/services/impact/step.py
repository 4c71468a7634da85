"""Traces a change to the code of one step."""

import re
from dataclasses import dataclass, field

from sluice_components.project.config import Project
from sluice_core.api.retraining import Trigger

from sluice.services.impact.change import Use
from sluice.services.impact.graph import Graph, build_graph, spread_change
from sluice.services.impact.inventory import ProjectFile
from sluice.services.impact.models import Model
from sluice.services.monitor.objects import suggest_names

_CALLERS = {"train": ("tune", "run-trials", "refit"), "split": ("refit",), "tune": ("run-trials",)}
"""Maps a step to the other steps that run its code."""


@dataclass(frozen=True, kw_only=True)
class StepChange:
    """A change to a step, identified by the name that `sluice train` shows."""

    name: str
    seen: set[str] = field(default_factory=set)
    """All step names encountered, for suggestions."""
    graphs: dict[frozenset[str], Graph] = field(default_factory=dict)
    """Graphs cached by the project sections that determine the steps, because compiling is slow."""

    def trace_project(self, found: ProjectFile) -> Use | None:
        """See `Change`."""
        own = dict.fromkeys(self._find_steps(found.graph), "runs the changed code")
        if not own:
            return None
        changed = {"package": "records the digest of the code", **own}
        return Use(
            role="step",
            why=f"its pipeline has {', '.join(own)}",
            triggers=(Trigger.NEW_CODE,),
            steps=spread_change(found.graph, changed, "the code of all steps"),
        )

    def trace_model(self, model: Model, project: Project) -> Use | None:
        """See `Change`."""
        sections = frozenset(name for name, value in project if value)
        if sections not in self.graphs:
            self.graphs[sections] = build_graph(project, None)
        own = self._find_steps(self.graphs[sections])
        return Use(role="step", why=f"trained with {', '.join(own)}") if own else None

    def explain_absence(self) -> str:
        """See `Change`."""
        return f"no inspected project or model has this step; {suggest_names(self.name, self.seen)}"

    def _find_steps(self, graph: Graph) -> list[str]:
        self.seen.update(graph)
        wanted = {self.name, *_CALLERS.get(self.name, ())}
        return [name for name in graph if {name, re.sub(r"-\d+$", "", name)} & wanted]
