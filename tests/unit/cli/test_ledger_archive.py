"""`sluice ledger archive`, and the archive in other commands."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml
from sluice import Client
from sluice_ledger.batch import digest_user
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.controller.recording import describe_archive
from support.admission.objects import deployment
from support.cli.command_line import sluice
from support.ledger.rows import answered


def run(folder: Path, *words: str) -> dict:
    done = sluice(folder, *words, "-o", "json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def test_an_archive_is_set_up_moved_erased_from_and_turned_off(tmp_path):
    run(tmp_path, "ledger", "archive", ".sluice/lake", "--sample-rate", "0.1")
    with SqliteLedger(tmp_path / ".sluice/ledger.db") as ledger:
        ledger.append_predictions(
            answered(str(n), subject=digest_user(f"u{n}")) for n in range(200)
        )
        status = run(tmp_path, "ledger", "archive", "--flush")
        (working,) = describe_archive(ledger, "churn")
        assert "move them there first" in sluice(tmp_path, "ledger", "archive", "other").stderr
        (tmp_path / ".sluice/lake").rename(tmp_path / "moved")
        failed = sluice(tmp_path, "erase", "u7", "--yes")
        (failing,) = describe_archive(ledger, "churn")

    assert f"10% sample ({status['sampled']} of 200 predictions)" in working.message
    assert (working.status, failing.status, failed.returncode) == (True, False, 1)
    assert "cannot list the archive" in failed.stdout + failed.stderr
    assert run(tmp_path, "ledger", "archive", "moved", "--flush")["archived"] == 199
    assert "no longer erases" in sluice(tmp_path, "ledger", "archive", "off").stderr
    assert sluice(tmp_path, "erase", "u8", "--yes").returncode == 0


def test_the_status_reports_sampled_predictions_that_only_the_archive_has(tmp_path):
    run(tmp_path, "ledger", "archive", "lake")
    backup = (file := tmp_path / ".sluice/ledger.db").read_bytes()
    with SqliteLedger(file) as ledger:
        ledger.append_predictions(map(answered, "abc"))
        ledger.flush_archive()
    file.write_bytes(backup)

    shown = sluice(tmp_path, "ledger", "archive", "--flush").stdout

    assert "0 in the sample" in shown
    assert "The database lacks 3 predictions" in shown


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("--sample-rate 0.1", "requires an archive"),
        ("lake --sample-rate 10", "less than or equal to 1"),
        ("lake --deployment churn", "specify the rate"),
        ("s3://key:hunter2@lake", "without keys"),
        ("file/lake", "Not a directory"),
    ],
)
def test_invalid_settings_change_nothing(tmp_path, words, expected):
    (tmp_path / "file").touch()

    error = sluice(tmp_path, "ledger", "archive", *words.split()).stderr

    assert expected in error
    assert "hunter2" not in error
    assert run(tmp_path, "ledger", "archive") == {"location": None}


def test_a_plan_forecasts_the_disk_and_samples_rare_classes_at_a_higher_rate(tmp_path):
    def plan(metric: str, rate: str, **more: str) -> dict:
        gate = {"name": "quality", "metric": metric, "comparison": "Paired", **more}
        wanted = deployment(strategy={"type": "Shadow"}, gates=[gate], recording={})
        (tmp_path / "churn.yaml").write_text(yaml.safe_dump(wanted))
        return run(tmp_path, "rollout", "plan", "-f", "churn.yaml", "--rate", rate)

    full, rare = plan("Accuracy", "200"), plan("Detection", "200", margin="0.02")["storage"]
    assert plan("Accuracy", "0.1")["storage"]["suggestion"] is None
    run(tmp_path, "ledger", "archive", "lake", "--sample-rate", "0.01")
    sampled = plan("Accuracy", "200")

    better = full["storage"]["suggestion"]
    assert better["sampleRate"] == 0.01 < rare["suggestion"]["sampleRate"]
    assert sampled["storage"]["databaseBytes"] == better["databaseBytes"]
    assert better["databaseBytes"] < full["storage"]["databaseBytes"] / 20
    assert 2 < 24 * rare["inputs"]["completeDays"] < 3
    before, after = (one["gates"][0]["labelsNeeded"][0]["days"] for one in (full, sampled))
    assert after > before


@pytest.mark.filterwarnings("ignore:There is no deployment")
def test_concurrent_commands_keep_all_their_sample_rates(tmp_path):
    def configure(location, name, rate):
        client = Client(home=tmp_path / ".sluice")
        return client.configure_archive(location, sample_rate=rate, deployment=name)

    rates = {f"shop-{number}": number / 100 for number in range(1, 25)}
    configure(str(tmp_path / "lake"), None, None)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda one: configure(None, *one), rates.items()))

    assert configure(None, None, None)["sampleRates"] == rates
