"""Kubeflow's own local runner, whose steps start quickly because they are forks."""

import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from kfp import local

from support.forking.steps import write_step_python


@contextmanager
def use_local_kubeflow(outputs: Path) -> Iterator[None]:
    """Run the Kubeflow pipelines that are called inside the block. Kubeflow is not modified."""
    outputs.mkdir(parents=True, exist_ok=True)
    local.init(local.SubprocessRunner(use_venv=False), pipeline_root=str(outputs))
    python = write_step_python(outputs) / "python3"
    with pytest.MonkeyPatch.context() as patch, warnings.catch_warnings():
        patch.setattr(sys, "executable", str(python))
        warnings.filterwarnings("ignore", ".*(non-Python base image|have no effect in the current)")
        yield
