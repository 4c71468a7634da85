"""What `sluice train` says of a model that it has registered."""

from io import StringIO
from pathlib import Path

import pytest
from rich.console import Console
from sluice_cli.deployment_file import advise_on_file
from sluice_cli.training import print_result
from sluice_pipelines.runner import RowCounts, TrainingResult

HERE = Path("here")


def test_metrics_stand_beside_a_constant_answer_and_warnings_below_them():
    result = TrainingResult(
        model_name="birds",
        version="1",
        run_id="r",
        digest="sha256:" + "a" * 64,
        source="here",
        metrics={"balanced_accuracy": 0.3125, "accuracy": 0.865, "interval_coverage": 0.9},
        baseline={"balanced_accuracy": 0.25, "accuracy": 0.903},
        warnings=("this model is worse than a constant answer (always '[b]None[/b]')",),
        dropped=("side", "noise"),
        artifacts={},
        rows=RowCounts(read=5, kept=4, quarantined=1, reasons="1 without age"),
        report=HERE / "report.html",
        quarantine=HERE / "quarantine.csv",
        seconds={},
        log=HERE,
    )
    text = StringIO()

    told = print_result(result, Console(file=text, width=60))

    lines = text.getvalue().splitlines()
    assert lines[1].split() == ["model", "constant", "answer"]
    assert [line.split() for line in lines[2:5]] == [
        ["balanced_accuracy", "0.3125", "0.25"],
        ["accuracy", "0.865", "0.903"],
        ["interval_coverage", "0.9", "\N{EN DASH}"],
    ]
    assert lines[5] == f"warning: {result.warnings[0]}"
    assert lines[6].startswith("features dropped, for they do not help: side, noise; ")
    assert lines[7:] == [
        "5 rows read, 4 kept, 1 in quarantine: 1 without age",
        "here/quarantine.csv",
        "here/report.html",
    ]
    assert told["dropped"] == ["side", "noise"]
    assert told["rows"] == {"read": 5, "kept": 4, "quarantined": 1}
    assert told["baseline"] == result.baseline
    assert told["warnings"] == list(result.warnings)


@pytest.mark.parametrize(
    ("model", "advice"),
    [
        ("uri: models:/bank@challenger", "follows models:/bank@challenger, which now names this"),
        ("uri: models:/bank@live", "move that alias to version 3"),
        ("uri: models:/bank/3", "to serve it, run `sluice apply"),
        ("uri: models:/bank/2", "name models:/bank/3 in"),
        (f"uri: models:/bank@challenger, digest: sha256:{'b' * 64}", "name the digest sha256:aa"),
        ("uri: [", "name models:/bank/3 in"),
    ],
)
def test_the_next_step_fits_what_the_deployment_file_names(tmp_path, model, advice):
    file = tmp_path / "bank.yaml"
    file.write_text(
        "apiVersion: sluice.dev/v1alpha1\nkind: ModelDeployment\nmetadata: {name: bank}\n"
        f"spec: {{model: {{{model}}}, strategy: {{type: Canary}}}}"
    )
    assert advice in advise_on_file(file, "bank", "3", "challenger", "sha256:" + "a" * 64)
