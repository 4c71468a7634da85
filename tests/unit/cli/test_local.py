"""What `sluice up` reports when the installation does not respond."""

import pytest
from sluice.services.installation import home as opened
from sluice.services.installation.local import control as local
from sluice_kube.errors import ExternalError
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import AlreadyRunningError
from support.messages import assert_message


def test_a_slow_start_is_not_reported_as_a_failure(tmp_path, monkeypatch):
    monkeypatch.setattr(local, "START_SECONDS", 0.0)
    said = _refusal(tmp_path, "StartTimeout", logged="", ended=False)
    assert_message(said, " 0 ", "sluice up --foreground", tmp_path / "controller.log")


def test_a_failed_start_is_reported_with_the_logged_error(tmp_path):
    said = _refusal(
        tmp_path, "StartFailed", logged="starting\nsluice: port 9000 is taken\n", ended=True
    )
    assert_message(said, "\nport 9000 is taken\n")


def test_a_taken_port_suggests_stopping_sluice_in_another_folder(tmp_path):
    logged = "Error code: PortTaken\nsluice: port 9000 is taken\n"
    assert_message(_refusal(tmp_path, "StartFailed", logged=logged, ended=True), "sluice down")


def test_a_full_disk_is_reported_even_without_a_log(tmp_path, monkeypatch):
    monkeypatch.setattr(local, "FULL_BYTES", float("inf"))
    said = _refusal(tmp_path, "StartFailed", logged="", ended=True)
    assert_message(said, f"{tmp_path}: ")


def test_an_old_state_directory_that_another_command_migrates_is_opened(tmp_path, monkeypatch):
    (tmp_path / "deployments").mkdir()

    def find_held(home):
        (home.root / "deployments").rmdir()
        raise AlreadyRunningError("sluice is already up")

    monkeypatch.setattr(opened, "hold_lock", find_held)
    assert opened.open_home(tmp_path) == Home(root=tmp_path)


def _refusal(folder, code, *, logged, ended):
    log = folder / "controller.log"
    log.write_text(logged)
    with pytest.raises(ExternalError) as error:
        local.wait_until_listening(Home(root=folder), 1, lambda: ended, local.ServerLog(log, 0))
    assert error.value.code == code
    return str(error.value)
