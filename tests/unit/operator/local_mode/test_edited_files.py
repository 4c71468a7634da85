"""Object files that users edit, copy and restore while the controller is running."""

import json
import logging

import pytest
from sluice_core.errors import DamagedError
from sluice_core.phase import Phase
from sluice_kube.resources import MODEL_DEPLOYMENT
from support.local.simulated import NAME, SimulatedLaptop, revision_name, uri
from support.messages import assert_message, raises


@pytest.fixture
def laptop(tmp_path):
    """Provide a local mode instance that serves v1."""
    return SimulatedLaptop.at(tmp_path).wants("v1").run(4)


@pytest.fixture
def file(laptop):
    return laptop.home.objects.path(MODEL_DEPLOYMENT, ("default", NAME))


def test_an_edit_of_the_file_is_applied(laptop, file):
    body = json.loads(file.read_text())
    body["spec"]["model"]["uri"] = uri("v2")
    text = json.dumps(body | {"status": {}}, indent=4).replace("\n", "\r\n").replace("    ", "\t")
    file.write_text("\ufeff" + text, encoding="utf-8", newline="")
    laptop.run(1).until(Phase.HEALTHY)
    assert laptop.status.stable.name == revision_name("v2")
    after = json.loads(file.read_text())
    assert after["metadata"]["generation"] == body["metadata"]["generation"] + 1
    assert laptop.heard("Initializing") == 1


def test_a_restored_file_is_read(laptop, file):
    aside = file.rename(file.with_suffix(".aside"))
    laptop.run(10)
    aside.rename(file)
    laptop.run(10)
    body = json.loads(file.read_text())
    body["spec"]["model"]["uri"] = uri("v2")
    file.write_text(json.dumps(body))
    laptop.run(1).until(Phase.HEALTHY)
    assert laptop.status.stable.name == revision_name("v2")


@pytest.mark.parametrize("name", [f"{NAME} (1).json", f".#{NAME}.json", f"{NAME} - Kopie.json"])
def test_stray_files_from_editors_and_file_managers_are_ignored(laptop, file, name):
    other = file.with_name(name)
    other.write_text(file.read_text().replace(uri("v1"), uri("v2")))
    laptop.run(10)
    other.unlink()
    laptop.run(10)
    assert laptop.home.deployments() == (NAME,)
    assert laptop.status.stable.name == revision_name("v1")
    assert laptop.home.rollouts.names() == (NAME,)


def test_a_copy_under_another_name_is_reported_and_changes_nothing(laptop, file, caplog):
    copy = file.with_name("copy.json")
    copy.write_text(file.read_text())
    laptop.run(5)
    (said,) = (r.getMessage() for r in caplog.records if r.levelno == logging.ERROR)
    assert_message(said, copy, NAME)
    with raises(DamagedError, "CopiedObjectFile", copy):
        laptop.home.wanted("copy")
    copy.unlink()
    laptop.wants("v2").run(1).until(Phase.HEALTHY)
    assert laptop.status.stable.name == revision_name("v2")


@pytest.mark.slow
def test_an_unreadable_file_is_logged_and_stops_nothing(laptop, file, caplog):
    other = file.with_name("other.json")
    other.mkdir()
    laptop.wants("v2").run(1).until(Phase.HEALTHY)
    (error,) = (r.getMessage() for r in caplog.records if r.levelno == logging.ERROR)
    assert_message(error, other, "Is a directory")


def test_a_damaged_file_is_reported_with_its_line(laptop, file):
    file.write_text('{"metadata": {},\n "spec": }')
    with raises(DamagedError, "CorruptFile", "line 2", "column 10", "Expecting value"):
        laptop.home.wanted(NAME)
