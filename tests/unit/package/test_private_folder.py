import stat

import pytest
from sluice_package.private_folder import make_private
from support.messages import assert_message

OURS = ("ledger.db*", "logs")


def mode(folder):
    return stat.S_IMODE(folder.stat().st_mode)


@pytest.fixture
def open_folder(tmp_path):
    """As it was made before, with what others may read."""
    folder = tmp_path / "home"
    folder.mkdir()
    folder.chmod(0o755)
    (folder / "ledger.db").touch()
    (folder / "logs").mkdir()
    return folder


def test_a_new_folder_is_its_owners(tmp_path):
    make_private(tmp_path / "in" / "home", OURS)
    assert mode(tmp_path / "in" / "home") == 0o700


def test_a_folder_that_others_could_read_is_closed_and_that_is_said_once(open_folder, caplog):
    make_private(open_folder, OURS)
    make_private(open_folder, OURS)
    assert mode(open_folder) == 0o700
    (message,) = caplog.messages
    assert_message(message, open_folder)


def test_a_folder_with_other_things_in_it_is_left_open_and_that_is_said(open_folder, caplog):
    (open_folder / "holiday.jpg").touch()
    make_private(open_folder, OURS)
    assert mode(open_folder) == 0o755
    (message,) = caplog.messages
    assert_message(message, open_folder)
