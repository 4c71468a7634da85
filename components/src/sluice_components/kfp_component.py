"""Wraps a step as a Kubeflow component."""

from functools import cache
from types import FunctionType
from typing import Any

from kfp import dsl

from sluice_components.artifacts import StepFunction, find_inputs, find_outputs
from sluice_components.image import IMAGE


@cache
def build_component(step: StepFunction, name: str = "") -> Any:
    """Return a component with the step's source text, and Kubeflow's types in its signature.

    Kubeflow names a task after its component, which by default has the name of the step.
    """
    function = FunctionType(step.__code__, step.__globals__, step.__name__, step.__defaults__)
    function.__annotations__ = dict(step.__annotations__)
    for marker, kinds in ((dsl.Input, find_inputs(step)), (dsl.Output, find_outputs(step))):
        for parameter, kind in kinds.items():
            function.__annotations__[parameter] = marker[getattr(dsl, kind.__name__)]
    built: Any = dsl.component(function, base_image=IMAGE, install_kfp_package=False)
    built.name = built.component_spec.name = name or built.name
    return built
