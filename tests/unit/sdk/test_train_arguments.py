"""How the arguments of `sluice.train` become a table and a project."""

from pathlib import Path

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
import sluice
from sklearn.ensemble import RandomForestClassifier
from sluice._training_request import Table, describe_estimator, locate_data
from sluice.services.training.project_text import (
    infer_text,
    prepare_project,
    read_draft,
    save_project,
)
from sluice.services.training.stored_frame import store_frame
from sluice_components.errors import ProjectError
from sluice_components.project.load import load_project
from support.messages import raises

ROWS = pd.DataFrame(
    {
        "age": [20 + number * 7 % 31 for number in range(60)],
        "plan": ["basic", "plus", "pro"] * 20,
        "left": ["Yes", "No", "No", "No"] * 15,
    }
)


def infer(table: object, folder: Path, target: str = "left"):
    return infer_text("shop", store_frame(table, folder), folder, target, is_frame=True)


def infer_project(table: object, folder: Path, target: str = "left"):
    return prepare_project(infer(table, folder, target), folder, {}, {}).project


@pytest.mark.parametrize(
    "convert",
    [
        lambda rows: rows.convert_dtypes(),
        lambda rows: rows.convert_dtypes(dtype_backend="pyarrow"),
        lambda rows: rows.astype({"plan": "category", "left": "category"}),
        lambda rows: rows.set_axis(range(500, 440, -1)),
        lambda rows: rows.set_index("age"),
        pa.Table.from_pandas,
        pl.from_pandas,
    ],
    ids=["nullable", "arrow types", "categorical", "index", "named index", "arrow", "polars"],
)
def test_every_form_of_a_table_is_stored_as_the_same_file(convert, tmp_path):
    assert store_frame(convert(ROWS), tmp_path) == store_frame(ROWS, tmp_path)
    assert len([*(tmp_path / "data").iterdir()]) == 1


def test_a_changed_cell_is_stored_as_another_file(tmp_path):
    assert store_frame(ROWS.replace(20, 21), tmp_path) != store_frame(ROWS, tmp_path)


def test_an_index_of_ids_is_not_a_feature(tmp_path):
    project = infer_project(ROWS.set_axis(pd.RangeIndex(60, name="customer_id")), tmp_path)

    assert (project.entity, project.features.names) == (("customer_id",), ("age", "plan"))


def test_numbered_columns_are_named_by_their_numbers(tmp_path):
    table = locate_data(ROWS.set_axis([0, 1, 2], axis=1), 2, None, tmp_path).data
    assert isinstance(table, Table)
    draft = infer_text(table.name, table.path, tmp_path, table.target, is_frame=True)

    project = prepare_project(draft, tmp_path, {}, {}).project

    assert (project.name, project.features.names) == ("model", ("0", "1"))


def test_categorical_codes_and_intervals_stay_categories(tmp_path):
    rows = ROWS.assign(shop=pd.Categorical([7, 9, 8, 9, 7] * 12), age=pd.cut(ROWS["age"], 3))

    assert infer_project(rows, tmp_path).features.categorical == ("age", "plan", "shop")


@pytest.mark.parametrize(("cells", "kind"), [(["Yes", "No"], "string"), ([True, False], "boolean")])
def test_the_classes_keep_their_type(cells, kind, tmp_path):
    assert infer_project(ROWS.assign(left=cells * 30), tmp_path).columns[-1].type == kind


@pytest.mark.parametrize(
    ("cells", "classes"),
    [
        (["y", "n", "n"], ["n", "y"]),
        ([True, False, False], ["0", "1"]),
        (["Yes", "yes", "no"], ["0", "1"]),
    ],
)
def test_a_file_and_its_data_frame_have_the_same_classes(cells, classes, tmp_path):
    ROWS.assign(left=cells * 20).to_csv(tmp_path / "rows.csv", index=False)
    stored = store_frame(pd.read_csv(tmp_path / "rows.csv"), tmp_path)

    for path in ("rows.csv", stored):
        draft = infer_text("shop", path, tmp_path, "left", is_frame=path == stored)
        assert list(draft.objective.rows) == classes


@pytest.mark.parametrize(
    ("data", "options", "code", "named"),
    [
        (ROWS[:0], {}, "EmptyTable", "rows"),
        (ROWS.set_axis(["age", "age", "left"], axis=1), {}, "DuplicateColumn", "'age'"),
        (ROWS.assign(age=[1, "old"] * 30), {}, "UnsupportedColumn", "'age'"),
        (ROWS.assign(wait=pd.Timedelta(hours=1)), {}, "UnsupportedColumn", "total_seconds"),
        (ROWS.to_numpy(), {}, "NotATable", "ndarray"),
        (ROWS, {"target": None}, "MissingTarget", "`target`"),
        (ROWS, {"target": ROWS["left"]}, "MissingTarget", "assign"),
        ("sluice.yaml", {}, "ConflictingArguments", "`target`"),
        (ROWS, {"params": [1]}, "InvalidType", "`params`"),
        (ROWS, {"params": {"C": np.inf}}, "InvalidType", "params.C"),
        (ROWS, {"loss": lambda label, _: round(label)}, "InvalidLoss", "as an expression"),
        (ROWS, {"estimator": 3}, "InvalidType", "Pipeline"),
        (ROWS, {"sample_weight": "age"}, "ConflictingArguments", "`sample_weight`"),
        (ROWS, {"estimator": "a.B", "config": {"estimator": {}}}, "ConflictingArguments", "both"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_bad_argument_is_named_before_training(data, options, code, named, tmp_path):
    with raises(sluice.InvalidInputError, code, named):
        sluice.train(data, workspace=tmp_path, **({"target": "left"} | options))


def test_an_estimator_is_described_by_its_public_class_and_changed_parameters():
    assert describe_estimator(RandomForestClassifier(max_depth=np.int64(8), max_features=1.0)) == {
        "class": "sklearn.ensemble.RandomForestClassifier",
        "parameters": {"max_depth": 8, "max_features": 1.0},
    }


def test_changes_replace_keys_and_keep_the_other_comments(tmp_path):
    config = {
        "champion": None,
        "acceptance": [{"metric": "f1", "minimum": 1e-5}],
        "slices": ["plan"],
    }

    found = prepare_project(infer(ROWS, tmp_path), tmp_path, config, {"C": 0.5})

    project = found.project
    assert project.estimator.parameters == {"max_iter": 1000, "C": 0.5}
    assert (project.champion, project.slices) == (None, ("plan",))
    assert [rule.minimum for rule in project.acceptance] == [1e-5]
    assert "refitted on all rows" in found.text
    assert "champion" not in found.text


def test_a_project_in_flow_style_can_be_changed(tmp_path):
    keys = infer_project(ROWS, tmp_path).model_dump_json(by_alias=True, exclude_defaults=True)
    (tmp_path / "sluice.yaml").write_text(keys)

    found = prepare_project(read_draft(tmp_path / "sluice.yaml"), tmp_path, {"seed": 3}, {})

    assert (found.project.seed, found.project.features.names) == (3, ("age", "plan"))


@pytest.mark.parametrize(
    ("text", "config", "start"),
    [
        ("sed: 1", {}, "mine.yaml:1:1: "),
        ("sed: 1", {"seed": 3}, "[a-z]+: "),
        ("name: [", {"seed": 3}, r"mine.yaml:\d:\d: invalid YAML"),
    ],
)
def test_errors_have_only_line_numbers_of_the_users_file(tmp_path, text, config, start):
    (file := tmp_path / "mine.yaml").write_text(text)
    with pytest.raises(ProjectError, match=f"^{start}"):
        prepare_project(read_draft(file), tmp_path, config, {})


def test_a_saved_project_has_its_data_and_never_replaces_another(tmp_path):
    base, to = tmp_path / "workspace", tmp_path / "project"
    text = infer(ROWS, base).text

    file = save_project(text, base, to)

    assert pd.read_parquet(to / load_project(file).source.path).equals(ROWS)
    assert save_project(text, base, to) == file
    with raises(ProjectError, "FileExists", "sluice.yaml", mask=[str(tmp_path)]):
        save_project(infer(ROWS[:50], base).text, base, to)
    assert (file.read_text(), len([*(to / "data").iterdir()])) == (text, 1)
