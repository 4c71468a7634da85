"""What `sluice train` reports about a registered model."""

from dataclasses import replace
from pathlib import Path

import pytest
from sluice.services.policy.deployment_file import advise_on_file
from sluice.services.training.summary import summarize
from sluice_pipelines.runner import RowCounts, TrainingResult
from support.cli.printed import find_numbers
from support.messages import assert_message

HERE = Path("here")


def test_metrics_are_shown_next_to_the_baseline_with_warnings_below():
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
    summary = summarize(result)

    told = summary.data

    lines = summary.text.splitlines()
    assert_message("\n".join(lines))
    assert [line.split() for line in lines[2:5]] == [
        ["balanced_accuracy", "0.3125", "0.25"],
        ["accuracy", "0.865", "0.903"],
        ["interval_coverage", "0.9", "\N{EN DASH}"],
    ]
    assert result.warnings[0] in lines[5]
    assert "side, noise" in lines[6]
    assert find_numbers(lines[7]) == [5, 4, 1, 1]
    assert "1 without age" in lines[7]
    assert lines[8:] == ["here/quarantine.csv", "here/report.html"]
    assert summarize(result, has_files=False).text.splitlines() == lines[:8]
    assert told["dropped"] == ["side", "noise"]
    assert told["rows"] == {"read": 5, "kept": 4, "quarantined": 1}
    assert told["baseline"] == result.baseline
    assert told["warnings"] == list(result.warnings)
    signed = summarize(replace(result, signed_by="0123456789abcdef" * 4))
    assert signed.text.splitlines()[1] == "signed with the key 0123456789abcdef"
    assert (len(signed.data["signed_by"]), "signed_by" in told) == (64, False)


@pytest.mark.parametrize(
    ("model", "name"),
    [
        ("uri: models:/bank@challenger", "models:/bank@challenger"),
        ("uri: models:/bank@live", " 3"),
        ("uri: models:/bank/3", "sluice apply"),
        ("uri: models:/bank/2", "models:/bank/3"),
        (f"uri: models:/bank@challenger, digest: sha256:{'b' * 64}", "sha256:aa"),
        ("uri: [", "models:/bank/3"),
    ],
)
def test_the_suggested_next_step_depends_on_the_deployment_file(tmp_path, model, name):
    file = tmp_path / "bank.yaml"
    file.write_text(
        "apiVersion: sluice.dev/v1alpha1\nkind: ModelDeployment\nmetadata: {name: bank}\n"
        f"spec: {{model: {{{model}}}, strategy: {{type: Canary}}}}"
    )
    assert_message(advise_on_file(file, "bank", "3", "challenger", "sha256:" + "a" * 64), name)
