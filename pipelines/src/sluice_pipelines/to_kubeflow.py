"""Compile a graph to a Kubeflow pipeline."""

import inspect
from collections.abc import Mapping
from typing import Any, NamedTuple

from kfp import dsl
from sluice_components.kfp_component import build_component
from sluice_components.notify.component import notify
from sluice_components.parameter import unpack
from sluice_components.privacy.plan import PrivacyPlan

from sluice_pipelines.graph import RETURNED, Graph, Parameter, Task, TaskOutput
from sluice_pipelines.kubernetes_config import (
    ENGINE_STEPS,
    add_privacy_variables,
    add_secret_variables,
    configure_task,
)
from sluice_pipelines.settings import ClusterSettings, find_step_of_task, is_own_task


def build_pipeline(graph: Graph, settings: ClusterSettings | None = None) -> Any:
    """Return the Kubeflow pipeline, with its tasks configured for a cluster if there are settings.

    A pipeline with notifications has no outputs, because Kubeflow cannot return outputs from an
    exit handler.
    """
    returns = _build_return_type(graph) if settings is None or settings.notify is None else None

    def pipeline(*values: Any) -> Any:
        parameters = dict(zip(graph.parameters, values, strict=True))
        if settings is not None and settings.notify is not None:
            last = notify(pipeline=graph.name, event=settings.notify.event)
            configure_task(last.set_caching_options(enable_caching=False), "notify", settings)
            with dsl.ExitHandler(last, name=graph.activity):
                _add_tasks(graph, parameters, settings)
            return None
        outputs = _add_tasks(graph, parameters, settings)
        return outputs[RETURNED] if RETURNED in outputs else returns and returns(**outputs)

    kind = inspect.Parameter.POSITIONAL_OR_KEYWORD
    pipeline.__signature__ = inspect.Signature(  # type: ignore[attr-defined]
        [
            inspect.Parameter(k, kind, default=v, annotation=str)
            for k, v in graph.parameters.items()
        ],
        return_annotation=returns,
    )
    return dsl.pipeline(pipeline, name=graph.name, description=graph.description)


def _build_return_type(graph: Graph) -> Any:
    """Return the type of the pipeline's only unnamed output, or a tuple of its named outputs."""
    kinds = {
        name: getattr(dsl, one.kind.__name__) for name, one in graph.outputs.items() if one.kind
    }
    build_tuple: Any = NamedTuple
    return kinds.get(RETURNED) or (build_tuple("Outputs", list(kinds.items())) if kinds else None)


def _add_tasks(
    graph: Graph, parameters: Mapping[str, Any], settings: ClusterSettings | None
) -> dict[str, Any]:
    """Add the tasks to the pipeline that is being defined, and return the graph's outputs."""
    added: dict[str, Any] = {}

    def resolve(value: Any) -> Any:
        if isinstance(value, TaskOutput):
            return added[value.task].outputs[value.name]
        return parameters[value.name] if isinstance(value, Parameter) else value

    for task in graph.tasks:
        arguments = {name: resolve(value) for name, value in task.arguments.items()}
        built = build_component(task.step, task.name if is_own_task(task.name) else "")
        added[task.name] = built(**arguments).after(*(added[one] for one in sorted(task.after)))
        _configure(added[task.name], task, graph, settings)
    return {name: resolve(output) for name, output in graph.outputs.items()}


def _configure(added: Any, task: Task, graph: Graph, settings: ClusterSettings | None) -> None:
    step = find_step_of_task(task.name)
    if not task.is_cached:
        added.set_caching_options(enable_caching=False)
    if settings is not None:
        configure_task(added, step, settings, graph.secrets)
        if step in ENGINE_STEPS:
            add_secret_variables(added, settings, graph.engine_secrets)
        if step == "evaluate":
            add_secret_variables(added, settings, graph.view_secrets)
        if plan := task.arguments.get("privacy"):
            add_privacy_variables(added, settings, PrivacyPlan.model_validate(unpack(plan)))
    for name, value in task.variables.items():
        added.set_env_variable(name, value)
