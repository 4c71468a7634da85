from datetime import datetime, timedelta
from pathlib import Path

import pytest
from sluice_components.errors import ProjectError
from sluice_components.project.features import Features
from sluice_components.project.load import load_project
from sluice_components.project.split import TemporalSplit
from sluice_components.project.validation import digest_estimators
from support.data.project_problems import assert_problem
from support.data.project_texts import SOUND, changed, write_project
from support.messages import assert_message, raises


def complaints(folder: Path, *changes: tuple[str, str]) -> ProjectError:
    with pytest.raises(ProjectError) as error:
        load_project(write_project(folder, changed(*changes)))
    return error.value


def complaint(folder: Path, *changes: tuple[str, str]) -> ProjectError:
    error = complaints(folder, *changes)
    assert len(error.problems) == 1
    return error


def test_a_valid_project_is_read_with_all_its_sections(tmp_path):
    project = load_project(write_project(tmp_path))

    assert project.name == project.registered_name == "loyal-customers"
    assert project.joins[0].names == ("plan_price",)
    assert project.contract.columns == project.columns
    assert project.features.names == ("age", "plan_price", "plan")
    assert project.split == TemporalSplit(method="temporal", holdout=0.2, gap=timedelta(days=1))
    assert project.estimator.parameters == {"C": 1.0}
    assert project.seed == 0


def test_estimators_that_passed_are_checked_again_only_after_a_change(tmp_path, monkeypatch):
    project = load_project(write_project(tmp_path))
    passed = digest_estimators(dict(project))

    for change in (("C: 1.0", "D: 1.0"), ("months, above: 12, name: loyal", "months")):
        with pytest.raises(ProjectError) as error:
            load_project(write_project(tmp_path, changed(change)), passed)
        assert any(one.path[0] == "estimator" for one in error.value.problems)
    monkeypatch.delattr("sklearn.linear_model.LogisticRegression")
    assert load_project(write_project(tmp_path), passed) == project


def test_an_explicit_registered_name_overrides_the_project_name(tmp_path):
    text = SOUND + "register: {name: loyalty, alias: candidate}\n"

    assert load_project(write_project(tmp_path, text)).registered_name == "loyalty"


def test_a_misspelt_key_is_reported_with_line_column_and_the_closest_match(tmp_path):
    found = complaint(tmp_path, ("target:", "tagret:"))

    assert_problem(
        found, "UnknownField", "tagret", "sluice.yaml:11:1: tagret: ", "'tagret'", "'target'"
    )


def test_a_nested_misspelt_key_is_reported_with_its_path(tmp_path):
    found = complaint(tmp_path, ("categories:", "categoris:"))

    place = "sluice.yaml:7:30: schema[1].categoris: "
    assert_problem(found, "UnknownField", "schema[1].categoris", place, "'categories'")


def test_a_misspelt_key_of_a_split_is_compared_with_the_keys_of_its_method(tmp_path):
    found = complaint(tmp_path, ("gap:", "gop:"))

    place = "sluice.yaml:14:41: split.gop: "
    assert_problem(found, "UnknownField", "split.temporal.gop", place, "'gop'", "'gap'")


def test_an_unknown_key_without_a_close_match_lists_the_valid_keys(tmp_path):
    found = complaint(tmp_path, ("features: {numeric", "features: {xyz: 1, numeric"))

    place = "sluice.yaml:13:12: features.xyz: "
    assert_problem(found, "UnknownField", "features.xyz", place, ", ".join(Features.model_fields))


def test_a_missing_section_is_reported(tmp_path):
    line = "target: {column: months, above: 12, name: loyal}\n"

    found = complaint(tmp_path, (line, ""))
    example = "`target: {column: months_stayed, above: 12, name: loyal}`"
    assert_problem(found, "MissingField", "target", "sluice.yaml:1:1: target: ", example)


def test_a_missing_key_is_reported_at_its_section(tmp_path):
    found = complaint(tmp_path, ("class: sklearn.linear_model.LogisticRegression, ", ""))
    place = "sluice.yaml:15:1: estimator.class: "
    example = "`class: sklearn.linear_model.LogisticRegression`"
    assert_problem(found, "MissingField", "estimator.class", place, example)


@pytest.mark.parametrize("old", ["name: plan, ", "path: raw/customers.csv", "column: months, "])
def test_every_missing_key_comes_with_an_example(tmp_path, old):
    key = old.partition(":")[0]
    found = complaint(tmp_path, (old, ""))
    assert (found.problems[0].code, found.problems[0].path[-1]) == ("MissingField", key)
    assert_message(found, repr(key), f"`{key}: ")


def test_all_problems_are_reported_together_in_file_order(tmp_path):
    found = complaints(
        tmp_path,
        ("name: loyal-customers", "name: Loyal Customers"),
        ("type: integer", "typ: integer"),
        ("numeric: [age, ", "numeric: [agee, "),
        ("LogisticRegression", "LogisticRegresion"),
        ("roc_auc", "roc"),
    )

    assert found.code == "InvalidProject"
    assert [problem.code for problem in found.problems] == [
        "InvalidName",
        "UnknownField",
        "UnknownColumn",
        "EstimatorNotFound",
        "InvalidChoice",
    ]
    places = [line.split(": ")[0] for line in str(found).splitlines()]
    assert places == [
        "sluice.yaml:1:1",
        "sluice.yaml:8:15",
        "sluice.yaml:13:22",
        "sluice.yaml:15:13",
        "sluice.yaml:17:4",
    ]


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        (
            "name: loyal-customers",
            "name: Loyal Customers",
            ("InvalidName", "name", "'loyal-customers'"),
        ),
        ("name: loyal-customers", f"name: {'x' * 46}", ("InvalidName", "name", 45)),
        (
            "{path: raw/customers.csv}",
            "{path: a.csv, decimal: '.', thousands: '.'}",
            ("ConflictingFields", "source", "decimal", "thousands"),
        ),
        ("type: timestamp", "type: timestmp", ("InvalidChoice", "schema[0].type", "'timestamp'?")),
        ("[basic, family]", "[basic, 2]", ("InvalidType", "schema[1].categories[1]", "'2'")),
        ("[basic, family]", "basic", ("InvalidType", "schema[1].categories", "[a, b]", "'basic'")),
        ("minimum: 0,", "minimum: none,", ("InvalidType", "schema[2].minimum", "'none'")),
        (
            "nullable: true}\ntarget",
            "nullable: 7}\ntarget",
            ("InvalidType", "schema[4].nullable", 7),
        ),
        (
            "minimum: 0, maximum: 120",
            "minimum: 9, maximum: 1",
            ("InvalidRange", "schema[2]", 9.0, 1.0),
        ),
        ("time: signed_up", "slices:\ntime: signed_up", ("EmptyValue", "slices")),
        ("time: signed_up", "seed: 1.5\ntime: signed_up", ("InvalidType", "seed", 1.5)),
        ("{numeric: [age, plan_price], categorical: [plan]}", "{}", ("NoFeatures", "features")),
        (
            "{method: temporal, ",
            "{",
            ("MissingField", "split.method", "'temporal'", "'stratified'"),
        ),
        ("method: temporal", "method: temporl", ("InvalidChoice", "split.method", "'temporal'?")),
        ("holdout: 0.2, ", "", ("ConflictingFields", "split.temporal", "`holdout`", "`after`")),
        ("holdout: 0.2", "holdout: 1.2", ("OutOfRange", "split.temporal.holdout", " 1")),
        (
            "gap: 1d",
            "gap: 1 day",
            ("InvalidDuration", "split.temporal.gap", "'1 day'", "90s", "12h", "7d"),
        ),
        ("class: sklearn.linear_model.", "class: ", ("InvalidClassName", "estimator.class")),
        ("minimum: 0.6", "", ("MissingLimit", "acceptance[0]", "`minimum`", "`maximum`")),
    ],
)
def test_an_invalid_value_is_explained(tmp_path, old, new, problem):
    assert_problem(complaints(tmp_path, (old, new)), *problem)


def test_a_window_that_ends_before_it_starts_is_refused(tmp_path):
    window = "window: {start: 2024-03-01, end: 2024-01-01}"

    found = complaint(tmp_path, ("time: signed_up", f"time: signed_up\n{window}"))

    assert_problem(found, "InvalidRange", "window", "window: ", "start", "end")


@pytest.mark.parametrize("day", ["2024-13-01", "2024-02-30", "soon", "2024"])
def test_an_invalid_date_is_reported_with_its_position(tmp_path, day):
    window = f"time: signed_up\nwindow: {{start: {day}}}"

    found = complaint(tmp_path, ("time: signed_up", window))

    place = "sluice.yaml:13:10: window.start: "
    assert_problem(found, "InvalidDate", "window.start", place, "2013-01-31", day)


def test_a_non_string_key_is_refused(tmp_path):
    found = complaint(tmp_path, ("time: signed_up", "time: signed_up\n7: x"))

    assert_problem(found, "UnknownField", "[7]", "sluice.yaml:13:1: [7]: ")


def test_timestamps_are_read_as_utc(tmp_path):
    window = "window: {start: 2024-01-01, end: 2024-03-01T02:00:00+02:00}"
    text = changed(("time: signed_up", f"time: signed_up\n{window}"))

    read = load_project(write_project(tmp_path, text)).window

    assert read.start == datetime(2024, 1, 1)  # noqa: DTZ001 - times here carry no zone
    assert read.end == datetime(2024, 3, 1)  # noqa: DTZ001


def test_a_missing_file_suggests_sluice_init(tmp_path):
    with raises(ProjectError, "FileNotFound", "`sluice init`"):
        load_project(tmp_path / "sluice.yaml")


@pytest.mark.parametrize(
    ("section", "problem"),
    [
        ("register: {alias: latest}", ("ReservedName", "register.alias", "`latest`")),
        ("register: {alias: v12}", ("ReservedName", "register.alias", "`latest`", "`v1`")),
        (
            "joins: [{source: {path: 's3://k:secret@b/a.csv'}, on: [a], columns: [b]}]",
            ("InlineCredentials", "joins[0].source.path"),
        ),
    ],
)
def test_settings_that_would_fail_after_training_are_refused_on_load(tmp_path, section, problem):
    (tmp_path / "sluice.yaml").write_text(f"{SOUND}{section}\n")
    with pytest.raises(ProjectError) as error:
        load_project(tmp_path / "sluice.yaml")
    assert_problem(error.value, *problem)
