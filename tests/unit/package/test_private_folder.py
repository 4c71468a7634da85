import stat

import pytest
from sluice_package.private_folder import make_private
from support.messages import assert_message

OURS = ("ledger.db*", "logs")


def mode(folder):
    return stat.S_IMODE(folder.stat().st_mode)


@pytest.fixture
def open_folder(tmp_path):
    """A folder as earlier releases created it, which other users can read."""
    folder = tmp_path / "home"
    folder.mkdir()
    folder.chmod(0o755)
    (folder / "ledger.db").touch()
    (folder / "logs").mkdir()
    return folder


def test_a_new_folder_is_private_to_its_owner(tmp_path):
    make_private(tmp_path / "in" / "home", OURS)
    assert mode(tmp_path / "in" / "home") == 0o700


def test_a_folder_that_others_can_read_is_made_private_with_one_warning(open_folder, caplog):
    make_private(open_folder, OURS)
    make_private(open_folder, OURS)
    assert mode(open_folder) == 0o700
    (message,) = caplog.messages
    assert_message(message, open_folder)


def test_a_folder_with_unrelated_files_is_left_open_with_a_warning(open_folder, caplog):
    (open_folder / "holiday.jpg").touch()
    make_private(open_folder, OURS)
    assert mode(open_folder) == 0o755
    (message,) = caplog.messages
    assert_message(message, open_folder)


def test_git_ignores_a_data_folder_but_never_a_folder_with_other_files(tmp_path, open_folder):
    (tmp_path / "project" / ".git").mkdir(parents=True)
    for folder in (tmp_path / "new", open_folder, tmp_path / "project"):
        make_private(folder, OURS)
    written = {path.parent.name: path.read_text() for path in tmp_path.rglob(".gitignore")}
    assert written == {"new": "*\n", "home": "*\n"}
