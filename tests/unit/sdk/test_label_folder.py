"""A folder of labels is checked as one table, but only one file is in memory at a time."""

import tracemalloc

import pytest
import sluice
from sluice_cli.commands.ledger import app
from sluice_ledger.sqlite.store import SqliteLedger
from support.file_size_limit import limit_file_size
from typer.testing import CliRunner

pytestmark = pytest.mark.filterwarnings("ignore::sluice.SluiceWarning")
ROWS = 500


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.setattr("sluice.services.labels.outcomes.ARRIVAL_SECONDS", 0)
    monkeypatch.setattr("sluice.services.labels.outcomes.BATCH", ROWS)
    monkeypatch.setattr("sluice.services.labels.file_submission.BATCH", ROWS)
    SqliteLedger(tmp_path / "ledger.db").close()
    return tmp_path


def write_folder(folder, *files):
    folder.mkdir()
    for number, lines in enumerate(files):
        (folder / f"{number:02}.csv").write_text("\n".join(["request_id,label", *lines, ""]))
    return folder


def submit_by_command(home, folder):
    assert CliRunner().invoke(app, ["label", str(folder), f"--home={home}"]).exit_code == 0


def submit_in_python(home, folder):
    sluice.Client(home=home).import_labels(folder)


@pytest.mark.slow
@pytest.mark.parametrize("submit", [submit_by_command, submit_in_python])
def test_memory_does_not_grow_with_the_number_of_files(home, submit):
    def measure(count):
        first = 10**17 * count  # long numbers are also checked for rounding
        files = ([f"{first + file * ROWS + n},1" for n in range(ROWS)] for file in range(count))
        folder = write_folder(home / str(count), *files)
        tracemalloc.start()
        try:
            submit(home, folder)
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    submit(home, write_folder(home / "first", ["imports-the-modules,1"]))
    few, many = measure(2), measure(10)
    assert (many - few) / (8 * ROWS) < 100


def test_a_conflict_between_two_files_submits_nothing(home):
    folder = write_folder(home / "days", ["a,1", "b,0"], ["c,1", "a,0"])
    with pytest.raises(sluice.SluiceError, match=r"01\.csv:3: a is '0' here"):
        sluice.Client(home=home).import_labels(folder, correct=True)
    assert sluice.Client(home=home).import_labels(folder / "00.csv").new == 2


def test_a_full_temporary_disk_is_reported_with_a_remedy(home):
    folder = write_folder(home / "days", [f"{'x' * 99}{n},1" for n in range(15_000)])
    with limit_file_size(0), pytest.raises(sluice.SluiceError, match="TMPDIR"):
        sluice.Client(home=home).import_labels(folder)
