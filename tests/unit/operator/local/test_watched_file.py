import json
import os
from pathlib import Path

import pytest
from sluice_core.errors import ServingEngineError
from sluice_operator.backend.local.envoy import write_watched_json
from support.messages import raises
from support.portable import each_system  # noqa: F401


def fill_disk(file: Path) -> None:
    """Make writes of a new version of the file fail with ENOSPC."""
    file.with_name(f".{file.name}.new").symlink_to("/dev/full")


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "routes" / "routes.json"
    write_watched_json(path, {"weight": 100})
    return path


def test_a_file_is_replaced_atomically(file):
    before = os.open(file, os.O_RDONLY)
    write_watched_json(file, {"weight": 90})
    assert json.loads(file.read_text()) == {"weight": 90}
    assert json.loads(os.read(before, 100)) == {"weight": 100}
    os.close(before)


def test_equal_content_is_written_again_because_a_watcher_may_have_missed_it(file):
    before = os.open(file, os.O_RDONLY)
    write_watched_json(file, {"weight": 100})
    assert os.fstat(before).st_ino != file.stat().st_ino
    os.close(before)


@pytest.mark.usefixtures("each_system")
def test_a_full_disk_does_not_prevent_a_change(file):
    fill_disk(file)
    write_watched_json(file, {"weight": 0, "long": "x" * 5000})
    assert json.loads(file.read_text()) == {"weight": 0, "long": "x" * 5000}


def test_the_reserve_is_recreated_for_the_next_full_disk(file):
    fill_disk(file)
    for weight in (50, 10, 0):
        write_watched_json(file, {"weight": weight})
    assert json.loads(file.read_text()) == {"weight": 0}


def test_without_a_reserve_a_full_disk_is_an_error_and_the_old_file_remains(file):
    fill_disk(file)
    file.with_name(".routes.json.reserve").unlink()
    with raises(ServingEngineError, "UnwritableFile", "routes.json", "No space left"):
        write_watched_json(file, {"weight": 0})
    assert json.loads(file.read_text()) == {"weight": 100}


def test_a_folder_that_cannot_be_created_is_an_error_that_names_the_file(tmp_path):
    (tmp_path / "routes").write_text("a file where the folder should be")
    with raises(ServingEngineError, "UnwritableFile", "routes/routes.json"):
        write_watched_json(tmp_path / "routes" / "routes.json", {})
