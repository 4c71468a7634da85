"""A project that can be trained, and yet says something else than its author means."""

from sluice_components.hints import find_hints
from sluice_components.project.config import Project
from tables import parquet_file


def hints(folder, **columns):
    kinds = {"id": "string", "age": "integer", "rentals": "integer"}
    project = Project.model_validate(
        {
            "name": "demo",
            "source": {"path": "d.csv"},
            "schema": [{"name": name, "type": kind} for name, kind in kinds.items()],
            "target": {"column": "rentals"},
            "features": {"numeric": ["age"], "categorical": ["id"]},
            "split": {"method": "stratified", "holdout": 0.3},
            "estimator": {"class": "sklearn.linear_model.LogisticRegression"},
        }
    )
    return list(find_hints(project, parquet_file(folder, "train", **columns)))


def test_an_id_as_a_category_and_an_amount_as_classes_are_said(tmp_path):
    ids = [f"K{number:04}" for number in range(28)]
    amount, category = hints(tmp_path, id=ids, rentals=[number // 2 for number in range(28)])
    assert amount.startswith("'rentals' has 14 different whole numbers")
    assert category.startswith("'id' has another value in each of 28 rows")


def test_an_id_is_told_by_the_few_rows_that_a_small_table_leaves_for_training(tmp_path):
    (hint,) = hints(tmp_path, id=[f"K{number}" for number in range(18)], rentals=[0, 1] * 9)
    assert hint.startswith("'id' has another value in each of 18 rows")


def test_classes_and_categories_that_repeat_draw_no_hint(tmp_path):
    assert hints(tmp_path, id=["a", "b"] * 14, rentals=[0, 1] * 14) == []
