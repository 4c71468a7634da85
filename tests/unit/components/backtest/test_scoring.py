"""A backtest scores only mature rows that no model has learned from."""

from datetime import timedelta

import numpy as np
import pandas as pd
import pytest
from sluice_components.backtest.scoring import score_project, score_table
from sluice_components.cell_hashes import RowHasher
from sluice_components.errors import ComponentError
from sluice_components.evaluate.champion import load_champion
from sluice_components.training_rows import find_project
from sluice_package.layout import ROW_HASHES, TRAINING_HASHES, TRAINING_ROWS
from support.models.backtests import (
    IN_CANDIDATE,
    NEW,
    OLD,
    ROWS,
    build_job,
    copy_without,
    score,
    train,
)

TIMED = {"time": "at", "split": {"method": "temporal", "holdout": 0.2}}
RESERVE = {"reserve": {"share": 0.2}}
PERSONAL = {"columns": {"id": {"personal": True}}}
FEW = {"features": {"categorical": ["plan"]}}


@pytest.fixture(scope="module")
def plain(tmp_path_factory):
    return train(tmp_path_factory.mktemp("plain"), slices=["plan"])


@pytest.fixture(scope="module")
def timed(tmp_path_factory):
    return train(
        tmp_path_factory.mktemp("timed"), columns={"a": {"maximum": 50}}, **TIMED, **RESERVE
    )


def score_source(package, **keys):
    return score_project(build_job(package, **keys), find_project(package))


def count_sound(found):
    assert (found.against_safe, found.against_harm) == ((), ())
    assert len(found.labels) + sum(found.left_out.values()) == found.rows_read
    return len(found.labels)


def test_stored_hashes_never_change():
    rows = pd.DataFrame({"n": [7], "x": [0.1], "s": ["é"], "t": [pd.Timestamp("2024-01-01")]})
    hasher = RowHasher.from_frame(rows)
    assert [*hasher.hash_inputs(rows).tolist(), *hasher.hash_keys(rows).tolist()] == [
        12432237447501906754,
        593366926047857882,
    ]


def test_new_rows_get_the_models_own_predictions(plain):
    found, model = score(plain, ROWS, segments=("plan", "x")), load_champion(plain.folder).model
    assert (count_sound(found), found.left_out, found.groups) == (400, {IN_CANDIDATE: 600}, None)
    inputs = NEW[list("abcd")]
    assert list(found.candidate.predictions) == list(model.predict(inputs))
    assert found.stable.confidences == pytest.approx(model.predict_proba(inputs).max(1), abs=1e-5)
    assert list(found.labels) == list(NEW["y"])
    assert (list(found.segments["plan"]), set(found.segments["x"])) == (list(NEW["plan"]), {""})


@pytest.mark.parametrize(
    ("name", "save"),
    [
        ("t.parquet", lambda rows, to: rows.astype(dict.fromkeys("abcd", "f4")).to_parquet(to)),
        ("t.csv", lambda rows, to: rows.to_csv(to, sep=";", decimal=",", float_format="%.15g")),
    ],
)
def test_overlap_is_found_in_a_reordered_and_reformatted_table(plain, tmp_path, name, save):
    save(ROWS.iloc[::-1, ::-1], tmp_path / name)
    found = score_table(build_job(plain), str(tmp_path / name), None)
    assert count_sound(found) == 400
    assert list(found.stable.hashes[::-1]) == list(score(plain, NEW).stable.hashes)


@pytest.mark.parametrize("digits", [1, 4])
def test_rounded_training_rows_prevent_a_verdict_even_if_vouched_for(plain, digits):
    rounded = ROWS.round(dict.fromkeys("abcd", digits))
    assert "rounded" in score(plain, rounded[500:], assume_unseen=True).against_safe[0]
    assert count_sound(score(plain, rounded[600:])) == 400


def test_training_rows_with_an_edited_column_prevent_a_verdict(plain):
    assert "edited" in score(plain, ROWS.assign(d=ROWS["d"] * 100)).against_safe[0]


def test_a_model_fitted_on_all_rows_leaves_none_and_names_the_remedy(plain):
    found = score_source(plain, anchor=plain)
    assert count_sound(found) == 0
    assert "`reserve`" in found.notes[0]


def test_the_newest_rows_are_reserved_from_the_final_fit(timed):
    found = score_source(timed)
    assert (count_sound(found), timed.lineage["data"]["refit_rows"]) == (120, 480)
    assert found.times[0] == OLD["at"][480].timestamp()
    assert "the newest 20%" in found.notes[0]
    assert "the newest 20%" in timed.card


@pytest.mark.parametrize(
    "rows",
    [
        ROWS.drop(columns="at"),
        ROWS.assign(at=ROWS["at"] + timedelta(hours=9)),
        ROWS.assign(at=ROWS["at"].dt.strftime("%d.%m.%Y %H:%M")),
    ],
)
def test_overlap_is_found_with_other_times(timed, rows):
    assert count_sound(score(timed, rows)) == 520


def test_only_mature_rows_of_the_period_count(timed):
    at = ROWS["at"].dt.tz_localize("UTC")
    rows = ROWS.drop(columns="at").assign(day=at.mask(at.index == 800))
    found = score(timed, rows, time="day", since=at[700], now=at[999], maturity=timedelta(days=1))
    assert (count_sound(found), list(found.left_out.values())) == (275, [1, 700, 24])
    assert "--time" in score(timed, rows, maturity=timedelta(days=1)).against_harm[0]


@pytest.mark.parametrize(("yes", "no"), [("TRUE", "FALSE"), (1.0, 0.0), (" yes", "NO")])
def test_label_spellings_give_the_same_classes(plain, yes, no):
    found = score(plain, NEW.assign(truth=np.where(NEW["y"] == "Yes", yes, no)), label="truth")
    assert list(found.labels) == list(NEW["y"])


def test_labels_that_are_no_class_are_reported(plain):
    found = score(plain, NEW.assign(y=[None] * 5 + ["maybe"] * 20 + list(NEW["y"][25:])))
    assert (found.labels == "").sum() == 25
    assert "20 rows" in found.against_safe[0]


@pytest.mark.parametrize(
    ("rows", "keys", "code"),
    [
        (NEW.drop(columns="y"), {}, "UnknownColumn"),
        (NEW.drop(columns="a"), {}, "UnknownColumn"),
        (NEW, {"label": "plan"}, "EmptyTarget"),
        (NEW, {"time": "plan"}, "TypeMismatch"),
        (NEW, {"time": "day"}, "UnknownColumn"),
        (NEW[:0], {}, "NoRows"),
    ],
)
def test_a_table_that_cannot_be_scored_is_an_error(plain, rows, keys, code):
    with pytest.raises(ComponentError) as caught:
        score(plain, rows, **keys)
    assert caught.value.code == code


def test_rejecting_rows_does_not_help_the_candidate(plain, timed):
    rows = NEW.assign(a=[99, *NEW["a"][1:]])
    found = score(timed, rows, stable=plain)
    assert (found.left_out, found.against_harm) == ({"rejected only by the candidate": 1}, ())
    assert "maximum" in found.against_safe[0]
    assert count_sound(score(plain, rows, stable=timed)) == 399
    assert score(plain, rows, anchor=timed).anchor.predictions[0] == "Yes"


def test_copies_of_a_row_form_a_group(plain):
    groups = score(plain, pd.concat([NEW, NEW[:3]])).groups
    assert (np.count_nonzero(groups), list(groups[:3])) == (6, list(groups[-3:]))


def test_an_anchor_that_does_not_load_is_reported(plain, tmp_path):
    broken = copy_without(plain, tmp_path / "package")
    for name in ("model.pkl", "model.onnx"):
        (broken.folder / name).write_text("damaged")
    found = score(plain, NEW, anchor=broken)
    assert (count_sound(found), found.anchor) == (400, None)
    assert "model." in found.anchor_problem


def test_unknown_training_rows_prevent_the_verdict_that_they_favour(plain, tmp_path):
    files = TRAINING_ROWS, TRAINING_HASHES, ROW_HASHES
    unknown = copy_without(plain, tmp_path / "package", *files, lineage={})
    first, second = score(unknown, NEW, stable=plain), score(plain, NEW, stable=unknown)
    assert (len(first.against_safe), first.against_harm) == (1, ())
    assert (second.against_safe, len(second.against_harm)) == ((), 1)
    vouched = score(unknown, ROWS, stable=plain, assume_unseen=True)
    assert count_sound(vouched) == 400
    assert "assumed" in vouched.notes[0]


def test_an_older_package_is_trusted_only_on_its_own_source(plain, tmp_path):
    older = copy_without(plain, tmp_path / "package", TRAINING_ROWS, TRAINING_HASHES)
    ROWS.to_csv(tmp_path / "rows.csv", index=False)
    assert count_sound(score_source(older)) == 400
    found = score(older, ROWS)
    assert (len(found.labels), len(found.against_safe)) == (400, 1)


@pytest.mark.slow
def test_a_derived_target_is_read_from_either_column(plain, tmp_path):
    rows = ROWS.assign(y=(ROWS["a"] * 9).astype(int))
    model = train(tmp_path, rows[:600], target={"column": "y", "above": 12})
    truth = (rows["y"] > 12).astype(int)
    for table in (rows, rows.drop(columns="y").assign(y_above=truth == 1)):
        assert list(score(model, table).labels) == list(truth[600:].astype(str))
    assert "different targets" in score(model, rows, anchor=plain).anchor_problem


@pytest.mark.slow
def test_few_distinct_inputs_do_not_empty_the_table(tmp_path):
    model = train(tmp_path, entity=["id"], **FEW)
    assert count_sound(score(model, ROWS)) == 400
    found = score(model, NEW.drop(columns="id"))
    assert (len(found.labels), found.groups) == (400, None)
    assert "'id'" in found.against_safe[0]


@pytest.mark.slow
def test_a_reserve_must_not_hide_common_inputs_from_training(tmp_path):
    with pytest.raises(ComponentError, match=r"reserve\.by"):
        train(tmp_path, OLD[["plan", "y"]].assign(a=1.0), **FEW, **RESERVE)


@pytest.mark.slow
def test_new_rows_of_a_known_group_are_left_out(tmp_path):
    split = {"method": "grouped", "by": "shop", "holdout": 0.2}
    model = train(tmp_path, OLD[OLD["shop"] < 80], split=split)
    found = score(model, NEW)
    assert (count_sound(found), len(set(found.groups))) == (80, 20)
    assert "'shop'" in score(model, NEW.drop(columns="shop")).against_safe[0]


@pytest.mark.slow
def test_personal_rows_are_recognized_by_time_with_a_margin_for_zones(tmp_path):
    model = train(tmp_path, **PERSONAL, **TIMED)
    assert TRAINING_HASHES not in model.manifest.files
    assert count_sound(score(model, NEW)) == 400
    assert count_sound(score(model, ROWS.assign(at=ROWS["at"] + timedelta(hours=9)))) == 395
    assert "'at'" in score(model, NEW.drop(columns="at")).against_safe[0]


@pytest.mark.slow
def test_successive_versions_share_a_reserve_across_engines(tmp_path):
    stable = train(tmp_path / "1", **PERSONAL, **RESERVE)
    other = {"engine": {"duckdb": {}}, "features": {"numeric": ["a"]}}
    candidate = train(tmp_path / "2", ROWS[::-1], **PERSONAL, **RESERVE, **other)
    found = score_source(candidate, stable=stable)
    fitted = RowHasher.from_frame(pd.read_parquet(tmp_path / "2/rows")).hash_inputs("a")
    assert 160 < count_sound(found) == 1000 - len(fitted)
    assert not np.isin(found.candidate.hashes, fitted).any()
    assert score(candidate, ROWS.round({"a": 3})).against_safe
