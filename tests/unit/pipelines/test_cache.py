"""The cache key depends on the content, and on everything that the content depends on."""

import os

from sluice_components.errors import ProjectError
from sluice_components.project.config import Project
from sluice_components.workspace import lock_workspace
from sluice_pipelines.cache import content_key
from sluice_pipelines.runner import run_local
from support.data.training_projects import tumour_project
from support.messages import raises


def test_the_key_changes_with_one_cell_and_not_with_the_time_of_the_file(tmp_path):
    project = tumour_project(tmp_path)
    table = tmp_path / "tumours.csv"
    before = content_key(project, tmp_path)
    os.utime(table, (1, 1))
    assert content_key(project, tmp_path) == before
    table.write_text(table.read_text().replace("left", "right", 1))
    assert content_key(project, tmp_path) != before


def test_a_missing_source_has_a_key_too(tmp_path):
    project: Project = tumour_project(tmp_path)
    before = content_key(project, tmp_path)
    (tmp_path / "tumours.csv").unlink()
    assert content_key(project, tmp_path) != before


def test_an_unavailable_source_has_a_different_key_each_time(tmp_path):
    project = tumour_project(tmp_path)
    (tmp_path / "tumours.csv").unlink()
    assert content_key(project, tmp_path) != content_key(project, tmp_path)


def test_a_second_run_in_a_workspace_is_refused(tmp_path):
    project = tumour_project(tmp_path)
    with (
        lock_workspace(tmp_path / "work"),
        raises(ProjectError, "WorkspaceLocked", tmp_path / "work", "--workspace"),
    ):
        run_local(project, base=tmp_path, workspace=tmp_path / "work")
