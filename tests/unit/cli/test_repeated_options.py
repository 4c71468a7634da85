"""A source is never replaced by a later one without an error."""

import pytest
from sluice_cli.main import app
from support.messages import assert_message
from typer.testing import CliRunner


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("package --from m.pkl --data a.csv --data=b.csv", "pattern"),
        ("init churn --from a.csv --source sheet=1 --source sheet=2", "sheet"),
        ("init churn --from a.csv --source path=b.csv", "path"),
        ("init churn --from a.db --from b.db --query a", "views"),
        ("init churn --from a.db --query a --source query=b", "query"),
    ],
)
def test_conflicting_values_are_refused(tmp_path, monkeypatch, line, name):
    monkeypatch.chdir(tmp_path)
    result = CliRunner().invoke(app, line.split())
    assert result.exit_code == 2
    assert_message(result.stderr.splitlines()[-1], name)


def test_another_option_keeps_its_last_value(tmp_path):
    first, file = tmp_path / "first.yaml", tmp_path / "sluice.yaml"
    result = CliRunner().invoke(app, ["init", "churn", "--file", str(first), "--file", str(file)])
    assert result.exit_code == 0, result.output
    assert (first.exists(), file.exists()) == (False, True)


@pytest.mark.parametrize("command", ["init churn", "rollout", "predict model a.csv -o b.csv"])
def test_a_usage_error_hides_secrets(command):
    result = CliRunner().invoke(app, [*command.split(), "postgresql://ann:Tide93@db/shop"])
    assert result.exit_code == 2
    assert "***@db/shop" in result.stderr
