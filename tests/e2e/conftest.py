"""The stack on the node, set up once for all tests and removed by the last one."""

from collections.abc import Iterator

import pytest
from support.stack.image_pod import KubectlError
from support.stack.installation import Stack, kubeconfig_in, make_room, take_away
from support.stack.training import Trainer

SECONDS: dict[str, float] = {}


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print how long each stage of the stack took, and what tests have measured."""
    for report in (*terminalreporter.getreports("passed"), *terminalreporter.getreports("failed")):
        if report.user_properties:
            terminalreporter.write_line(f"{report.head_line}: {dict(report.user_properties)}")
    for stage, seconds in SECONDS.items():
        terminalreporter.write_line(f"{stage:<46} {seconds:5.0f} s")


@pytest.fixture(scope="session")
def stack(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    """Everything installed and ready."""
    try:
        kubeconfig = kubeconfig_in(tmp_path_factory.mktemp("node"))
    except KubectlError as error:
        pytest.fail(f"the node does not answer: make node-up parts\n{error}")
    found = Stack(kubeconfig=kubeconfig, values=("values.yaml", "features.yaml"), seconds=SECONDS)
    make_room()
    with found.timed("install"):
        found.install()
        found.await_ready()
    yield found
    take_away()


@pytest.fixture(scope="session")
def trainer(stack: Stack, tmp_path_factory: pytest.TempPathFactory) -> Trainer:
    """The trainer of model versions. Its raw data is in the object store."""
    found = Trainer(stack=stack, folder=tmp_path_factory.mktemp("training"))
    found.prepare()
    return found
