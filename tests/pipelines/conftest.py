"""What the pipeline tests share, because starting a runner and training take seconds each."""

from collections.abc import Iterator

import pytest
from sluice_pipelines.module_runner import ModuleRunner, start_module_runner
from support.data.trained_project import TrainedProject


@pytest.fixture(scope="session")
def runner() -> Iterator[ModuleRunner]:
    with start_module_runner() as started:
        yield started


@pytest.fixture(scope="session")
def laptop(tmp_path_factory: pytest.TempPathFactory, runner: ModuleRunner) -> TrainedProject:
    """The tumour project, trained once. Tests may train it again, but must not edit version 1."""
    return TrainedProject.create(tmp_path_factory.mktemp("project"), runner)
