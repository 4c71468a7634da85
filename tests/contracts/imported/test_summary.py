"""The summary that `sluice package --from` prints."""

import pytest
from support.cli.command_line import sluice
from support.models.importing import SAMPLE

pytestmark = pytest.mark.integration
PRICING = """
class Pricer:
    feature_names_in_ = ["usage"]

    def predict(self, rows):
        return rows.usage * 2
"""


def test_the_summary_names_copied_code_and_unknown_training_rows(tmp_path):
    (tmp_path / "pricing.py").write_text(PRICING)
    (tmp_path / "model.pkl").write_bytes(b"cpricing\nPricer\n)R.")
    SAMPLE.to_csv(tmp_path / "sample.csv", index=False)
    words = ("package", "--from", "model.pkl", "--data", "sample.csv", "--allow-unverified")

    done = sluice(tmp_path, *words, SLUICE_SERVING_PYTHON="absent")

    assert "code copied into the package: pricing.py\n" in done.stdout, done.stderr
    assert "training rows: unknown; pass --training-data" in done.stdout
