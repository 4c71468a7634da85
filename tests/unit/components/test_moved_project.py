"""A project that was moved or copied uses its own files."""

import shutil

import pytest
from sluice_components.workspace import (
    find_moved_folder,
    find_project_folder,
    record_project_folder,
)


@pytest.mark.parametrize("transfer", [shutil.move, shutil.copytree])
@pytest.mark.parametrize("inside", ["", "models/fraud"])
@pytest.mark.parametrize("is_earlier_release", [False, True])
def test_a_workspace_finds_its_project(tmp_path, transfer, inside, is_earlier_release):
    old, new = tmp_path / "old", tmp_path / "elsewhere/new"
    (old / inside).mkdir(parents=True)
    (old / inside / "sluice.yaml").touch()
    record_project_folder(old / "build/sluice", "fraud", old / inside)
    if is_earlier_release:
        (old / "build/sluice/projects/fraud.origin").unlink()
    transfer(old, new)
    assert find_project_folder(new / "build/sluice", "fraud") == new / inside


@pytest.mark.parametrize("is_recorded", [False, True])
def test_a_project_stays_if_only_its_state_was_copied(tmp_path, is_recorded):
    before, state = (tmp_path / name / "build/sluice" for name in ("old", "new"))
    for one in (before, state):
        one.mkdir(parents=True)
    (tmp_path / "old/sluice.yaml").touch()
    found = find_moved_folder(tmp_path / "old", state, before if is_recorded else None)
    assert found == tmp_path / "old"
