"""The operator's image has neither `sluice_package` nor pandas."""

import subprocess
import sys

import pytest


@pytest.mark.slow
def test_the_operator_imports_without_sluice_package_and_pandas():
    code = (
        "import sys; sys.modules.update(sluice_package=None, pandas=None);"
        " import sluice_operator.controller.factory"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
