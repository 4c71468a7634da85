"""What a command reports when the disk is full."""

import errno
import shutil

import pytest
from sluice.services.installation.target import Target
from sluice.services.labels.file_submission import submit_labels
from sluice.services.labels.outcome_files import read_labels
from sluice.services.messages.errors import format_error
from sluice.services.rollouts.status import open_rollouts
from sluice_kube.errors import UnavailableError
from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_ACTION
from sluice_ledger.errors import StoreError
from sluice_ledger.url import open_ledger
from sluice_operator.kube import folder
from support.cli.printed import assert_line
from support.messages import assert_message


class SmallLedger:
    """A ledger with space for only one batch."""

    def __init__(self, url):
        self._ledger = open_ledger(url)
        self._is_full = False
        self.close = self._ledger.close

    def take_labels(self, labels):
        if self._is_full:
            raise StoreError("the disk is full")
        self._is_full = True
        return self._ledger.take_labels(labels)


def test_a_full_disk_is_reported_with_a_remedy():
    said = format_error(OSError(errno.ENOSPC, "No space left on device"))
    assert said.startswith("No space left on device")
    assert_message(said, "df -h")


def test_a_partly_stored_file_reports_its_progress(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr("sluice.services.labels.file_submission.BATCH", 2)
    monkeypatch.setattr("sluice.services.installation.local.ledger.open_ledger", SmallLedger)
    (tmp_path / "labels.csv").write_text("request_id,label\nr1,1\nr2,0\nr3,1\n")
    target = Target(home=tmp_path, is_home_given=True)
    with pytest.raises(StoreError):
        submit_labels(
            target, None, print, *read_labels(tmp_path / "labels.csv", None, correct=False)
        )
    assert_line(capsys.readouterr().err, "csv:4", " 2 ")


def test_a_full_disk_during_a_folder_copy_is_reported_as_for_a_file(tmp_path):
    (tmp_path / "model").mkdir()
    (tmp_path / "model" / "full").write_text("weights")
    (tmp_path / "copy").mkdir()
    (tmp_path / "copy" / "full").symlink_to("/dev/full")
    with pytest.raises(shutil.Error) as error:
        shutil.copytree(tmp_path / "model", tmp_path / "copy", dirs_exist_ok=True)
    assert format_error(error.value).startswith("No space left on device")
    assert_message(format_error(error.value), "df -h")


def test_a_full_disk_accepts_an_abort_and_an_undo_but_no_other_action(tmp_path, monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    def request(verb):
        metadata = {"name": verb.lower(), "namespace": "default"}
        objects.create(ROLLOUT_ACTION, {"metadata": metadata, "spec": {"verb": verb}})

    objects = folder.FolderApiServer(tmp_path, (MODEL_DEPLOYMENT, ROLLOUT_ACTION))
    objects.put(MODEL_DEPLOYMENT, {"metadata": {"name": "churn", "namespace": "default"}})
    monkeypatch.setattr(folder, "write_atomically", fail)
    with pytest.raises(UnavailableError):
        request("Promote")
    request("Abort")
    request("Undo")
    assert [one["spec"]["verb"] for one in objects.list(ROLLOUT_ACTION)] == ["Abort", "Undo"]


def test_a_status_on_a_full_disk_has_a_warning(tmp_path, monkeypatch, capsys):
    (tmp_path / "objects").mkdir()
    usage = shutil.disk_usage(tmp_path)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage._replace(free=0))
    open_rollouts(Target(home=tmp_path, is_home_given=True))
    assert "may be outdated" in capsys.readouterr().err
