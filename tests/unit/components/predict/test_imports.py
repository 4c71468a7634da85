import subprocess
import sys

import pytest


@pytest.mark.slow
def test_a_batch_of_a_compiled_model_starts_without_the_training_libraries():
    program = "import sys, sluice_cli.predict; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert "sluice_components.predict.stage" in loaded
    assert {"kfp", "mlflow", "scipy.stats", "sklearn"}.isdisjoint(loaded)
