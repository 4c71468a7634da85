"""`sluice init --from`: a project file that fits a table."""

import sqlite3

import pytest
from sluice.services.project import write_draft
from sluice_components.errors import ProjectError
from sluice_components.project.load import load_project
from support.cli.command_line import sluice
from support.cli.printed import assert_error, assert_line
from support.data.workbooks import workbook
from support.messages import raises


@pytest.mark.smoke
def test_a_table_becomes_a_project_that_loads(tmp_path):
    rows = [["age", "ill"], *([20 + n, "yes" if n % 3 else "no"] for n in range(60))]
    (tmp_path / "ward.xlsx").write_bytes(workbook(rows))

    written = sluice(tmp_path, "init", "ward", "--from", "ward.xlsx", "--target", "ill")

    assert written.returncode == 0, written.stderr
    assert_line(written.stdout, "60 ", " 2 ")
    assert load_project(tmp_path / "sluice.yaml").target.column == "ill"


def test_an_unreadable_table_leaves_no_files_behind(tmp_path):
    (tmp_path / "ward.csv").write_text("age,ill\n20,yes\n21,yes,no\n")

    refused = sluice(tmp_path, "init", "ward", "--from", "ward.csv")

    assert refused.returncode == 1
    assert_error(refused.stderr, "FieldCountMismatch", "ward.csv:3", " 3 ")
    assert [file.name for file in tmp_path.iterdir()] == ["ward.csv"]


def test_a_database_becomes_a_project_and_a_password_is_refused(tmp_path):
    with sqlite3.connect(tmp_path / "ward.db") as connection:
        connection.execute("create table stays (age integer, ill text)")
        rows = [(20 + n, "yes" if n % 3 else "no") for n in range(60)]
        connection.executemany("insert into stays values (?, ?)", rows)
    asked = {"path": str(tmp_path / "ward.db"), "query": "stays", "missing": "['?']"}

    write_draft("ward", tmp_path / "sluice.yaml", asked, "ill")

    source = load_project(tmp_path / "sluice.yaml").source
    assert (source.path, source.query, source.missing) == ("ward.db", "stays", ("?",))
    with raises(ProjectError, "InlineCredentials", "source.path", "$SHOP_PASSWORD") as error:
        write_draft("ward", tmp_path / "b.yaml", {"path": "postgres://me:sesame@h/x"}, None)
    assert "sesame" not in str(error.value)
