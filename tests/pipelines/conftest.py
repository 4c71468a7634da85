"""What the pipeline tests share, because starting a runner and training take seconds each."""

import pytest
from sluice_pipelines.module_runner import ModuleRunner
from support.data.trained_project import TrainedProject
from support.forking.steps import PreloadedRunner


@pytest.fixture(scope="session")
def runner() -> ModuleRunner:
    return PreloadedRunner()


@pytest.fixture(scope="session")
def laptop(tmp_path_factory: pytest.TempPathFactory, runner: ModuleRunner) -> TrainedProject:
    """The tumour project, trained once. Tests may train it again, but must not edit version 1."""
    return TrainedProject.create(tmp_path_factory.mktemp("project"), runner)
