"""A rejected package is not unpickled, and no port is ever opened for it."""

import pytest
from support.messages import assert_message
from support.models.bomb import write_settings
from support.serving.wrapper_process import (
    TRAINING_PYTHON,
    WORKER_PYTHON,
    Wrapper,
    made_by,
    running,
)

pytestmark = pytest.mark.integration
UPGRADED = """
from pathlib import Path
from support.models.environments import import_package, install_library

import_package(Path({folder!r}))
install_library(Path({folder!r}, "site"), 2)
print("null")
"""
BOMB = """
import json
from pathlib import Path
from support.models.bomb import Bomb
from support.models.packages import loan_package

folder = Path({folder!r})
print(json.dumps(loan_package(folder / "package", Bomb(folder / "exploded"))))
"""


@pytest.fixture(scope="module")
def bomb(tmp_path_factory):
    """Return a folder and the digest of its `package`, which creates `exploded` if unpickled."""
    folder = tmp_path_factory.mktemp("bomb")
    return folder, made_by(WORKER_PYTHON, BOMB.format(folder=str(folder)))


def refusal(wrapper):
    """Why the process exited."""
    with running(wrapper) as w:
        assert w.process.wait(240) == 1
        assert w.processes() == []
        assert not w.listens()
        reason = (w.folder / "termination").read_text()
        assert f"{w.package}: {reason}" in w.log
        return reason


def test_a_package_with_another_digest_is_not_unpickled(tmp_path, bomb):
    folder, digest = bomb
    write_settings(folder / "package", digest=digest)
    parameters = {"digest": "sha256:" + "0" * 64}
    wrapper = Wrapper(folder=tmp_path, package=folder / "package", parameters=parameters)
    assert_message(refusal(wrapper), digest, "sha256:0000", mask=[r"[0-9a-f]{12,}"])
    assert not (folder / "exploded").exists()


def test_the_pickle_bomb_is_triggered_when_the_digest_matches(tmp_path, bomb):
    folder, digest = bomb
    parameters = {"digest": digest}
    wrapper = Wrapper(folder=tmp_path, package=folder / "package", parameters=parameters)
    assert_message(refusal(wrapper), "NoneType")
    assert (folder / "exploded").exists()


def test_a_model_that_fails_its_self_check_is_not_served(tmp_path):
    made_by(TRAINING_PYTHON, UPGRADED.format(folder=str(tmp_path)))
    environ = {"PYTHONPATH": str(tmp_path / "site")}
    reason = refusal(Wrapper(folder=tmp_path, package=tmp_path / "package", environ=environ))
    assert "check rows differently" in reason
    assert "scalekit 1 (now 2)" in reason
