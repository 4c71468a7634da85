"""The step graph of a pipeline, and how a change propagates through it and its cache."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from sluice_components.parameter import unpack
from sluice_components.project.config import Project
from sluice_pipelines.graph import Task as PipelineTask
from sluice_pipelines.graph import TaskOutput
from sluice_pipelines.train import ClusterTarget, training_graph

CONTENT = "content"
"""The parameter with the digest of sources, code and installed packages."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Task:
    """The properties of a step that affect caching."""

    parameters: Mapping[str, Any]
    """The value of each constant parameter, and the origin of each other one."""
    after: frozenset[str]
    files_from: frozenset[str]
    """The steps whose artifacts this one reads. Rerunning one of them invalidates its cache."""
    is_cached: bool


Graph = Mapping[str, Task]
"""The steps by name, in topological order."""


class Effect(StrEnum):
    """The effect of a change on a step in the next training run."""

    CHANGED = "changed"
    """The step runs, and its result may differ."""
    RERUN = "rerun"
    """The step runs, but the change does not affect its result."""
    REUSED = "reused"
    REMOVED = "removed"


@dataclass(frozen=True, slots=True, kw_only=True)
class StepImpact:
    """The effect of a change on one step, with the reason."""

    name: str
    effect: Effect
    why: str = ""


def build_graph(project: Project, cluster: ClusterTarget | None) -> Graph:
    """Build the graph of the pipeline that `sluice train` runs, including its notification."""
    pipeline = training_graph(project, "" if cluster else CONTENT, cluster)
    graph = {task.name: _describe_task(task) for task in pipeline.tasks}
    if cluster is not None and cluster.settings.notify is not None:
        graph["notify"] = Task(
            parameters={"pipeline": pipeline.name, "event": cluster.settings.notify.event},
            after=frozenset(graph),
            files_from=frozenset(),
            is_cached=False,
        )
    depths: dict[str, int] = {}
    for name, task in graph.items():
        depths[name] = 1 + max((depths[one] for one in task.after), default=0)
    return {name: graph[name] for name in sorted(graph, key=lambda one: (depths[one], one))}


def _describe_task(task: PipelineTask) -> Task:
    files = {
        name: value.task
        for name, value in task.arguments.items()
        if isinstance(value, TaskOutput) and value.kind is not None
    }
    return Task(
        parameters={
            name: unpack(value) if isinstance(value, dict | list) else value
            for name, value in task.arguments.items()
            if name not in files
        },
        after=task.dependencies,
        files_from=frozenset(files.values()),
        is_cached=task.is_cached,
    )


def find_readers(graph: Graph) -> list[str]:
    """Return the steps that read the sources."""
    return [
        name for name, task in graph.items() if CONTENT in task.parameters and not task.files_from
    ]


def compare_graphs(before: Graph, after: Graph) -> dict[str, str]:
    """Return the steps of `after` that are new or have different parameters, with the reason."""
    found = {}
    for name, task in after.items():
        if name not in before:
            found[name] = "is new"
        elif keys := _find_differences(before[name].parameters, task.parameters):
            found[name] = f"has changed parameters: {', '.join(keys)}"
    return found


def _find_differences(before: Mapping[str, Any], after: Mapping[str, Any]) -> list[str]:
    found = []
    for name in sorted({*before, *after}):
        old, new = before.get(name), after.get(name)
        if isinstance(old, dict) and isinstance(new, dict):
            found += [key for key in sorted({*old, *new}) if old.get(key) != new.get(key)]
        elif old != new:
            found.append(name)
    return found


def spread_change(graph: Graph, changed: Mapping[str, str], key: str = "") -> list[StepImpact]:
    """Return the effect of a change on each step.

    Args:
        graph: The pipeline's step graph.
        changed: The directly affected steps, each with the reason.
        key: A description of what changes in the cache's content key, or empty if nothing does.
    """
    steps: dict[str, StepImpact] = {}
    for name, task in graph.items():
        differing = [
            one for one in steps if one in task.after and steps[one].effect is Effect.CHANGED
        ]
        fresh = [
            one for one in steps if one in task.files_from and steps[one].effect is Effect.RERUN
        ]
        effect, why = Effect.REUSED, ""
        if name in changed or differing:
            effect, why = Effect.CHANGED, changed.get(name) or f"depends on {', '.join(differing)}"
        elif not task.is_cached:
            effect, why = Effect.RERUN, "is never cached"
        elif key and name in find_readers(graph):
            effect, why = Effect.RERUN, f"its cache key covers {key}"
        elif fresh:
            effect, why = Effect.RERUN, f"depends on {', '.join(fresh)}"
        steps[name] = StepImpact(name=name, effect=effect, why=why)
    return list(steps.values())
