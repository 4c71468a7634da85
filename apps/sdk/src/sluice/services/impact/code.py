"""Traces a change to the code of one step, or to the version of a package or of Python."""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cache, cached_property
from importlib.metadata import PackageNotFoundError, distributions, requires

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from sluice_components.environment import NEEDED_TO_PREDICT, find_packages
from sluice_components.project.config import Project
from sluice_components.project.own_code import find_own_code
from sluice_core.api.retraining import Trigger
from sluice_package.model_code import list_imports

from sluice.services.impact.change import Use
from sluice.services.impact.graph import Graph, build_graph, spread_change
from sluice.services.impact.inventory import ProjectFile
from sluice.services.impact.models import Model
from sluice.services.monitor.objects import suggest_names

_CALLERS = {"train": ("tune", "run-trials", "refit"), "split": ("refit",), "tune": ("run-trials",)}
"""Maps a step to the other steps that run its code."""

PYTHON = "python"
_OUR_PACKAGES = ("sluice-pipelines", "sluice")
"""The distribution that provides the steps: in a checkout, and as the single wheel."""
_FITTING_STEPS = ("train", "tune", "run-trials", "refit")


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


@dataclass(frozen=True, kw_only=True)
class PackageChange:
    """A change to a package, given by its pip or import name. A version specifier is ignored."""

    typed: str

    @cached_property
    def name(self) -> str:
        """The canonical distribution name."""
        name = re.split(r"[\s\[<>=!~]", self.typed)[0]
        is_known = canonicalize_name(name) in self._installed
        return canonicalize_name(name if is_known else [*find_packages([name]), name][0])

    @cached_property
    def _installed(self) -> set[str]:
        return {PYTHON, *(canonicalize_name(one.name) for one in distributions() if one.name)}

    def trace_project(self, found: ProjectFile) -> Use | None:
        """See `Change`."""
        if self.name not in self._installed:
            return None
        role, why = "unused", "installed, but required neither by Sluice nor by the project"
        changed = {"package": "records the digest of all installed packages"}
        if self._find_user((PYTHON, *_OUR_PACKAGES)):
            role, why = "steps", "Sluice's steps require it"
            changed |= dict.fromkeys(found.graph, "may use it")
        if user := self._find_user(_list_libraries(found.project)):
            role, why = "model", f"its model needs {user}{self._format_path(user)}"
            changed |= {n: "trains with it" for n in found.graph if n.startswith(_FITTING_STEPS)}
        steps = spread_change(found.graph, changed, "all installed packages")
        return Use(role=role, why=why, triggers=(Trigger.NEW_PACKAGES,), steps=steps)

    def trace_model(self, model: Model, project: Project) -> Use | None:
        """See `Change`."""
        pins = {str(canonicalize_name(pin.partition("==")[0])): pin for pin in model.requirements}
        user = self._find_user(pins)
        if not user:
            return None
        return Use(role="model", why=f"its server needs {pins[user]}{self._format_path(user)}")

    def explain_absence(self) -> str:
        """See `Change`."""
        if self.name in self._installed:
            return "installed, but no inspected model needs it"
        near = suggest_names(self.name, self._installed)
        return f"not installed, and no inspected model needs it; {near}"

    def _find_user(self, packages: Iterable[str]) -> str:
        """Return this package if it is in `packages`, else the first that requires it, else ""."""
        names = [canonicalize_name(name) for name in packages]
        users = (name for name in names if self.name in _list_required(name))
        return self.name if self.name in names else next(users, "")

    def _format_path(self, user: str) -> str:
        return "" if user == self.name else f", which requires {self.name}"


def _list_libraries(project: Project) -> list[str]:
    """Return the libraries needed by the estimators, the custom function and every model."""
    estimators = (project.estimator, *(project.tune.estimators if project.tune else ()))
    modules = {one.class_.partition(".")[0] for one in estimators if one.class_}
    if function := project.features.function:
        modules |= {name for _, name in list_imports(function.source, later=True)}
    texts = (one for _, code in find_own_code(project) for one in code.files.items())
    for text in (text for path, text in texts if path.endswith(".py")):
        modules |= {name for _, name in list_imports(text, later=True)}
    return [*find_packages(modules), *NEEDED_TO_PREDICT, PYTHON]


@cache
def _list_required(package: str) -> frozenset[str]:
    """Return a package's transitive requirements, according to the installed versions."""
    seen, waiting = set[tuple[str, str]](), {(package, "")}
    while waiting:
        name, extra = waiting.pop()
        seen.add((name, extra))
        try:
            needed = [Requirement(text) for text in requires(name) or ()]
        except PackageNotFoundError:
            continue
        for one in needed:
            if one.marker is None or one.marker.evaluate({"extra": extra}):
                waiting |= {(str(canonicalize_name(one.name)), e) for e in ("", *one.extras)} - seen
    return frozenset(name for name, _ in seen)
