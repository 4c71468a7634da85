"""The description of a pipeline: tasks, and the values that flow between them.

`orchestrator` runs a graph, and `to_kubeflow` compiles it.
"""

import inspect
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, TypeAlias

from sluice_components.artifacts import Artifact, StepFunction, find_inputs, find_outputs

RETURNED: Final = "Output"
"""The name of the output that holds a step's return value, as in Kubeflow."""


@dataclass(frozen=True, slots=True)
class Parameter:
    """A value that is given when the pipeline runs."""

    name: str


@dataclass(frozen=True, slots=True)
class TaskOutput:
    """An artifact or the return value of an earlier task."""

    task: str
    name: str
    kind: type[Artifact] | None
    """None for a return value."""


def resolve(
    value: Any, outputs: Mapping[str, Mapping[str, Any]], parameters: Mapping[str, str]
) -> Any:
    """Return the value that an argument refers to, given the outputs of each finished task."""
    if isinstance(value, TaskOutput):
        return outputs[value.task][value.name]
    return parameters[value.name] if isinstance(value, Parameter) else value


@dataclass(frozen=True, slots=True, kw_only=True)
class Task:
    """One call of a step."""

    name: str
    step: StepFunction
    arguments: Mapping[str, Any]
    """A `Parameter`, a `TaskOutput` or a JSON constant for each input."""
    is_cached: bool = True
    """Whether the outputs of an earlier call with the same arguments may be reused."""
    variables: Mapping[str, str] = field(default_factory=dict)
    """Environment variables."""
    unkeyed: frozenset[str] = frozenset()
    """The arguments that the cache ignores, because another argument has their digest."""
    after: frozenset[str] = frozenset()
    """The tasks that must succeed first, although it reads none of their outputs."""

    def __getitem__(self, output: str) -> TaskOutput:
        """Refer to an artifact that the task writes."""
        return TaskOutput(self.name, output, find_outputs(self.step)[output])

    @property
    def returned(self) -> TaskOutput:
        """A reference to the step's return value."""
        return TaskOutput(self.name, RETURNED, None)

    @property
    def dependencies(self) -> frozenset[str]:
        """The names of the tasks that this task waits for."""
        read = (one.task for one in self.arguments.values() if isinstance(one, TaskOutput))
        return self.after.union(read)


@dataclass(frozen=True, slots=True, kw_only=True)
class Graph:
    """A pipeline."""

    name: str
    description: str = ""
    activity: str = ""
    """What the tasks do, such as `training`. Kubeflow shows them as a group with this name."""
    parameters: Mapping[str, str] = field(default_factory=dict)
    """The default of each parameter."""
    tasks: tuple[Task, ...]
    """The tasks in execution order: each comes after its dependencies."""
    outputs: Mapping[str, TaskOutput] = field(default_factory=dict)
    secrets: tuple[str, ...] = ()
    """The environment variables that the sources use. In a cluster, they come from the Secret."""
    engine_secrets: tuple[str, ...] = ()
    """Those of the variables that the engine uses, which steps after `ingest` need too."""
    view_secrets: tuple[str, ...] = ()
    """Those that `evaluate` needs to compute the features of the champion's views."""


class TaskList:
    """Names and checks the tasks of a graph as they are added."""

    def __init__(self) -> None:
        self.tasks: tuple[Task, ...] = ()

    def add(
        self,
        step: StepFunction,
        arguments: Mapping[str, Any],
        *,
        is_cached: bool = True,
        variables: Mapping[str, str] | None = None,
        name: str = "",
        unkeyed: Iterable[str] = (),
        after: Iterable[str] = (),
    ) -> Task:
        """Append a task. Further tasks of the same step are numbered from 2, as in Kubeflow.

        Raises:
            TypeError: The arguments do not match the step's signature.
        """
        _check_arguments(step, arguments)
        earlier = sum(task.step is step for task in self.tasks)
        task = Task(
            name=name or step.__name__.replace("_", "-") + (f"-{earlier + 1}" if earlier else ""),
            step=step,
            arguments=arguments,
            is_cached=is_cached,
            variables=variables or {},
            unkeyed=frozenset(unkeyed),
            after=frozenset(after),
        )
        self.tasks += (task,)
        return task


Outputs: TypeAlias = Mapping[str, TaskOutput]


def pipeline(tasks: TaskList, **details: Any) -> Callable[[Callable[..., Outputs]], Graph]:
    """Turn a function that adds to `tasks` into a `Graph` with the given further fields.

    As in Kubeflow, the function's signature declares the pipeline's parameters and their defaults,
    and it is called once, with a `Parameter` for each.
    """

    def build(function: Callable[..., Outputs]) -> Graph:
        declared = inspect.signature(function).parameters
        outputs = function(*map(Parameter, declared))
        defaults = {name: one.default for name, one in declared.items()}
        return Graph(parameters=defaults, tasks=tasks.tasks, outputs=outputs, **details)

    return build


def _check_arguments(step: StepFunction, arguments: Mapping[str, Any]) -> None:
    try:
        inspect.signature(step).bind(**arguments, **find_outputs(step))
    except TypeError as error:
        raise TypeError(f"{step.__name__}: {error}") from error
    inputs = find_inputs(step)
    for name, value in arguments.items():
        wanted, given = inputs.get(name), value.kind if isinstance(value, TaskOutput) else None
        if wanted is not given and not (wanted and given and issubclass(given, wanted)):
            expected, got = (kind.__name__ if kind else "a value" for kind in (wanted, given))
            raise TypeError(f"{step.__name__}: {name!r} expects {expected}, but got {got}")
