"""`sluice init --from`: a project file that fits a table."""

import sqlite3

import pyarrow as pa
import pytest
from deltalake import write_deltalake
from sluice.services.project import parse_source, write_draft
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


def test_a_forecast_without_a_name_is_named_after_its_target(tmp_path):
    rows = (f"2026-01-{day:02},{store},{day % 7}\n" for day in range(1, 32) for store in "ab")
    (tmp_path / "rows.csv").write_text(f"day,store,Net Sales\n{''.join(rows)}")
    options = ("--target", "Net Sales", "--series", "store", "--horizon", "7d")

    written = sluice(tmp_path, "init", "--from", "rows.csv", *options)

    assert written.returncode == 0, written.stderr
    project = load_project(tmp_path / "sluice.yaml")
    assert (project.name, project.features.lags[0]) == ("net-sales", "Net Sales_lag_7d")


@pytest.mark.parametrize(("target", "has_advice"), [((), True), (("--target", "ill"), False)])
def test_only_a_finding_about_an_option_explains_how_to_start_again(tmp_path, target, has_advice):
    rows = (f"{20 + n},{'yes' if n % 3 else 'no'}\n" for n in range(60))
    (tmp_path / "ward.csv").write_text(f"age --years,ill\n{''.join(rows)}")

    written = sluice(tmp_path, "init", "ward", "--from", "ward.csv", *target)

    assert written.returncode == 0, written.stderr
    assert ("to use other options" in written.stdout) is has_advice


@pytest.mark.parametrize(
    ("key", "text"),
    [("decimal", ","), ("separator", "|"), ("dates", "%d.%m.%Y"), ("sheet", "2026")],
)
def test_a_source_option_needs_no_yaml_quotes(tmp_path, key, text):
    for typed in (text, f"'{text}'"):
        assert getattr(parse_source({"path": "a.csv", key: typed}, tmp_path), key) == text


@pytest.mark.integration
def test_a_version_number_applies_only_to_the_first_table(tmp_path):
    rows = {"ward": [n % 20 for n in range(60)], "ill": [n % 3 > 0 for n in range(60)]}
    write_deltalake(tmp_path / "stays", pa.table(rows | {"age": list(range(20, 50)) * 2}))
    (tmp_path / "wards.csv").write_text(
        "ward,beds\n" + "".join(f"{n},{n % 7}\n" for n in range(20))
    )
    source = {"path": str(tmp_path / "stays"), "version": "0"}

    write_draft(
        "ward",
        tmp_path / "sluice.yaml",
        source,
        "ill",
        [str(tmp_path / "wards.csv")],
        known=["wards"],
    )

    assert [one.version for one in load_project(tmp_path / "sluice.yaml").sources] == [0, None]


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
