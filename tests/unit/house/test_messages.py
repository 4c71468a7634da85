import os
import subprocess
import sys

import pytest
from sluice_components.errors import ProjectError
from support.house import ROOT
from support.messages import assert_message, raises


def test_paths_and_ports_do_not_reach_the_snapshot(tmp_path):
    with raises(ProjectError, "UnknownField", "marign"):
        raise ProjectError(f"{tmp_path}/a.yaml: marign at 127.0.0.1:40123", code="UnknownField")


def test_another_code_fails():
    with pytest.raises(AssertionError), raises(ProjectError, "UnknownField"):
        raise ProjectError("text", code="MissingField")


def test_a_missing_name_fails():
    with pytest.raises(AssertionError, match="margin"):
        assert_message("unknown field", "margin")


@pytest.mark.slow
def test_pruning_keeps_the_snapshots_of_a_test_that_fails(tmp_path):
    test = tmp_path / "test_one.py"
    command = [sys.executable, "-m", "pytest", "--snapshot-update", test]
    plugins = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_PLUGINS": "syrupy,support.messages"}
    environment = os.environ | plugins | {"PYTHONPATH": str(ROOT / "tests")}
    for check, status in (("'text' == snapshot", 0), ("False", 1)):
        test.write_text(f"def test_one(snapshot):\n    assert {check}\n")
        done = subprocess.run(command, cwd=tmp_path, env=environment, check=False)
        assert done.returncode == status
    assert "'text'" in (tmp_path / "__snapshots__" / "test_one.ambr").read_text()
