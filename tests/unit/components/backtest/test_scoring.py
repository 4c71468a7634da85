"""A backtest scores only mature rows that no model has learned from."""

import time
from contextlib import closing
from datetime import timedelta

import numpy as np
import pandas as pd
import pytest
from sluice_components.backtest.scoring import score_project, score_recorded, score_table
from sluice_components.cell_hashes import RowHasher
from sluice_components.errors import ComponentError, DataError
from sluice_components.evaluate.champion import load_champion
from sluice_components.privacy.keys import fingerprint_key
from sluice_components.privacy.pseudonyms import pseudonymize_column
from sluice_components.project.source import Source
from sluice_components.project.validation import check_reserve
from sluice_components.reviewed_rows import build_row_key
from sluice_components.training_rows import find_project
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.records import Label
from sluice_ledger.url import open_ledger, sqlite_url
from sluice_package.reference import Reference
from support.ledger.inputs import record_inputs
from support.models.backtests import (
    IN_CANDIDATE,
    MAYBE_IN_CANDIDATE,
    NEW,
    NOW,
    OLD,
    ROWS,
    build_job,
    copy_without,
    score,
    train,
)
from support.models.stages import build_project, run_stages

ROW_HASHES = "sluice/rows.bin"
TRAINING_ROWS = "sluice/training.json"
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
    found = score_table(build_job(plain), Source(path=str(tmp_path / name)))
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
    assert "all unreserved rows" in timed.card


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


def test_many_copies_are_counted_for_the_gates(plain):
    found = score(plain, pd.concat([NEW[:30]] * 4))
    assert found.build_table(found.stable).repeats == 4
    assert "90 of the 120 labelled rows are copies, which count once." in found.notes
    assert score(plain, pd.concat([NEW, NEW[:3]])).repeats == 0


def test_an_anchor_that_does_not_load_is_reported(plain, tmp_path):
    broken = copy_without(plain, tmp_path / "package")
    for name in ("model.pkl", "model.onnx"):
        (broken.folder / name).write_text("damaged")
    found = score(plain, NEW, anchor=broken)
    assert (count_sound(found), found.anchor) == (400, None)
    assert "model." in found.anchor_problem


def test_unknown_training_rows_prevent_the_verdict_that_they_favour(plain, tmp_path):
    files = TRAINING_ROWS, "sluice/training.bin", ROW_HASHES
    unknown = copy_without(plain, tmp_path / "package", *files, lineage={})
    first, second = score(unknown, NEW, stable=plain), score(plain, NEW, stable=unknown)
    assert (len(first.against_safe), first.against_harm) == (1, ())
    assert (second.against_safe, len(second.against_harm)) == ((), 1)
    vouched = score(unknown, ROWS, stable=plain, assume_unseen=True)
    assert count_sound(vouched) == 400
    assert "assumed" in vouched.notes[0]


def test_an_older_package_is_trusted_only_on_its_own_source(plain, tmp_path):
    older = copy_without(plain, tmp_path / "package", TRAINING_ROWS, "sluice/training.bin")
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
def test_copies_are_grouped_even_with_few_distinct_inputs(tmp_path):
    model = train(tmp_path, features={"numeric": ["shop"]}, **TIMED)
    assert np.count_nonzero(score(model, pd.concat([NEW, NEW[:3]])).groups) == 6
    untimed = NEW[3:].drop(columns="at")
    assert score(model, untimed).groups is None
    assert score(model, pd.concat([untimed] * 3)).groups.all()


@pytest.mark.slow
def test_new_rows_outside_the_reserve_are_not_called_training_data(tmp_path):
    model = train(tmp_path, reserve={"share": 0.2, "by": "id"}, **FEW)
    assert list(score(model, NEW).left_out) == [MAYBE_IN_CANDIDATE]


@pytest.mark.slow
def test_a_reserve_must_not_hide_common_inputs_from_training(tmp_path):
    with pytest.raises(ComponentError, match=r"reserve\.by"):
        train(tmp_path, OLD[["plan", "y"]].assign(a=1.0), **FEW, **RESERVE)


@pytest.mark.slow
def test_new_rows_of_a_known_group_are_left_out(tmp_path):
    split = {"method": "grouped", "by": "shop", "holdout": 0.2}
    model = train(tmp_path, OLD[OLD["shop"] < 80], split=split, time="at")
    found = score(model, NEW)
    assert (count_sound(found), len(set(found.groups))) == (80, 20)
    assert "'shop'" in score(model, NEW.drop(columns="shop")).against_safe[0]


@pytest.mark.slow
def test_personal_rows_are_recognized_by_time_with_a_margin_for_zones(tmp_path):
    model = train(tmp_path, **PERSONAL, **TIMED)
    assert "sluice/training.bin" not in model.manifest.files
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


@pytest.mark.slow
def test_a_pseudonymized_reserve_needs_its_key_and_erased_subjects_are_left_out(
    tmp_path, monkeypatch
):
    monkeypatch.setenv("SLUICE_PSEUDONYM_KEY", key := "k" * 32)
    pseudonymize_column(stored := OLD.copy(), "id", key.encode())
    sections = {"subject": "id", "pseudonymize": ["id"], "reserve": {"share": 0.2, "by": "id"}}
    model = train(tmp_path, stored, **PERSONAL, **sections)
    model.lineage["data"]["privacy"] = {"key_fingerprint": fingerprint_key(key.encode())}
    fitted = pd.read_parquet(tmp_path / "rows")["at"]
    reserved = OLD[~OLD["at"].isin(fitted)]
    assert list(score(model, OLD).labels) == list(reserved["y"])
    found = score(model, OLD, erasures={str(reserved["id"].iloc[0])})
    assert (count_sound(found), found.left_out["of erased subjects"]) == (len(reserved) - 1, 1)
    monkeypatch.delenv("SLUICE_PSEUDONYM_KEY")
    assert "SLUICE_PSEUDONYM_KEY" in score(model, OLD).against_safe[0]


@pytest.fixture
def ledger(tmp_path):
    with closing(open_ledger(sqlite_url(tmp_path / "ledger.db"))) as opened:
        yield opened


def record(ledger, rows, columns="abcd", *, by="", **fields):
    ids, now = [f"r{number}" for number in rows.index], time.time()
    record_inputs(ledger, "d", rows[list(columns)].to_dict("list"), ids=ids, at=now, **fields)
    ledger.append_labels(
        [
            Label(request_id=f"r{number}", row=0, label=str(label), at=now, by=by)
            for number, label in rows["y"].dropna().items()
        ]
    )


def test_recorded_traffic_scores_like_the_same_table(plain, timed, ledger):
    record(ledger, ROWS[:10], "abc", revision="v0")
    record(ledger, ROWS[10:998])
    record(ledger, ROWS[998:], subjects=[["a" * 32] * 2])
    found = score_recorded(build_job(plain, stable=timed), ledger, "d")
    assert (count_sound(found), list(found.left_out.values())) == (400, [10, 590])
    np.testing.assert_equal(found.candidate, score(plain, NEW).candidate)
    assert (list(found.labels), np.count_nonzero(found.groups)) == (list(NEW["y"]), 2)


def test_traffic_of_under_a_day_states_its_length_instead_of_counting_days(plain, ledger):
    record(ledger, NEW)
    found = score_recorded(build_job(plain), ledger, "d")
    assert found.build_table(found.stable).times is None
    assert "1 minute of one day" in " ".join(found.notes)


def test_time_and_group_columns_are_suggested_until_they_are_named(plain):
    notes = " ".join(score(plain, NEW).notes)
    assert "If 'at' has" in notes
    assert "'shop' (100 values)" in notes
    found = score(plain, NEW, time="at", group="shop")
    assert (len(set(found.groups)), len(found.build_table(found.stable).times)) == (100, 400)
    assert found.notes == ("The rows form 100 groups by 'shop'.",)


def test_a_group_column_that_forms_no_groups_is_reported(plain):
    assert "No two rows" in score(plain, NEW, group="id").notes[-1]
    with pytest.raises(ComponentError, match="did you mean 'shop'"):
        score(plain, NEW, group="shops")


@pytest.mark.slow
@pytest.mark.parametrize("sections", [{"entity": ["shop"]}, {"champion": {"group": "shop"}}])
def test_the_project_names_the_default_groups(tmp_path, sections):
    assert len(set(score(train(tmp_path, **sections), NEW).groups)) == 100


def test_unused_columns_with_the_same_name_are_ignored(plain):
    assert count_sound(score(plain, NEW.rename(columns={"id": "x", "shop": "x"}))) == 400


@pytest.mark.parametrize(("lacking", "doubts"), [(3, 0), (100, 1)])
def test_missing_times_do_not_switch_time_off(plain, lacking, doubts):
    found = score(plain, NEW.assign(at=NEW["at"][lacking:]), time="at")
    assert (len(found.times), found.left_out) == (400 - lacking, {"without a valid time": lacking})
    assert len(found.against_safe) == len(found.against_harm) == doubts


def test_numeric_times_are_read_or_refused(plain):
    seconds = NEW["at"].dt.as_unit("s").astype(int)
    for numbers in (seconds, 1000 * seconds, NEW["at"].dt.strftime("%Y%m%d").astype(int)):
        found = score(plain, NEW.assign(at=numbers), time="at")
        assert list(found.times // 86_400) == list(seconds // 86_400)
    with pytest.raises(ComponentError, match="no valid, unambiguous time"):
        score(plain, NEW.assign(at=NEW["at"].dt.day), time="at")


def test_traffic_is_new_to_a_model_that_already_existed(plain, ledger, tmp_path):
    unknown = copy_without(plain, tmp_path / "package", TRAINING_ROWS, lineage={})
    record(ledger, NEW)
    assert score_recorded(build_job(unknown), ledger, "d").against_safe
    job = build_job(unknown, existed_at={unknown.digest: NOW})
    assert count_sound(score_recorded(job, ledger, "d")) == 400


def test_rows_learned_from_the_ledger_are_found_by_their_request(plain, ledger, tmp_path):
    keys = " ".join(build_row_key(f"r{number}", 0) for number in NEW.index[:300])
    data = plain.lineage["data"] | {"reviewed": {"by": {"ann": 300}, "keys": keys}}
    lineage = plain.lineage | {"data": data}
    model = copy_without(plain, tmp_path / "package", TRAINING_ROWS, ROW_HASHES, lineage=lineage)
    record(ledger, NEW)
    job = build_job(model, stable=plain, existed_at={plain.digest: NOW})
    assert count_sound(score_recorded(job, ledger, "d")) == 100
    assert "300 reviewed" in score(model, NEW).against_safe[-1]


def test_labels_of_reviewers_do_not_stand_for_other_traffic(plain, ledger):
    record(ledger, NEW[:50], by="ann")
    record(ledger, NEW[50:].assign(y=None))
    found = score_recorded(build_job(plain), ledger, "d")
    assert set(found.labels) == {""}
    assert "50 labels" in found.notes[0]


def test_inputs_that_were_not_recorded_are_an_error(plain, ledger):
    with pytest.raises(ComponentError, match=r"spec\.recording"):
        score_recorded(build_job(plain), ledger, "d")
    record(ledger, NEW, "abc", withheld=["d"])
    with pytest.raises(ComponentError, match="candidate needs the input 'd', which is personal"):
        score_recorded(build_job(plain), ledger, "d")


@pytest.mark.slow
def test_views_and_joins_give_the_features_of_each_rows_time(tmp_path, ledger):
    rows = ROWS[["shop", "at"]].assign(y=ROWS.index // 100 + ROWS["shop"] * 2.0)
    rows.assign(at=rows["at"] + timedelta(minutes=1)).to_csv(tmp_path / "visits.csv")
    pd.DataFrame({"shop": range(100), "size": range(0, 200, 2)}).to_csv(tmp_path / "shops.csv")
    view = {"name": "visits", "source": {"path": "visits.csv"}, "key": ["shop"], "time": "at"}
    project = build_project(
        rows.assign(n=0, size=0),
        "y",
        views=[view | {"aggregates": [{"name": "n", "count": "*", "over": "60d"}]}],
        joins=[{"source": {"path": "shops.csv"}, "on": ["shop"], "columns": ["size"]}],
        features={"numeric": ["n", "size"]},
        estimator={"class": "sklearn.linear_model.LinearRegression"},
        **TIMED,
    )
    model = run_stages(project, rows[:600], tmp_path)
    with pytest.raises(ComponentError, match="point-in-time"):
        score(model, rows.drop(columns="at"))
    results = [score_source(model), score(model, rows.rename(columns={"at": "t"}), time="t")]

    ticks = rows.assign(at=rows["at"].dt.as_unit("us").astype(int), n=-1)
    types = {"shop": "integer", "at": "timestamp", "n": "integer"}
    record(ledger, ticks[900:], types, types=types, revision="with-another-view")
    results.append(score_recorded(build_job(model), ledger, "d"))

    key = DocumentKey(kind=DocumentKind.REFERENCE, deployment="d", name="v1")
    ledger.put_document(key, Reference.from_package(model).model_dump_json())
    record(ledger, rows[:300].assign(n=rows["y"] + 50, size=-50), ["n", "size"])
    results.append(score_recorded(build_job(model), ledger, "d"))
    assert list(map(count_sound, results)) == [120, 520, 100, 300]
    for found in results:
        assert found.candidate.predictions == pytest.approx(found.labels, abs=0.01)


@pytest.mark.parametrize("by", ["y", "absent", "id"])
def test_a_reserve_must_not_depend_on_labels_or_divide_groups(by):
    split = {"method": "grouped", "by": "shop", "holdout": 0.2}
    one = build_project(OLD, "y", split=split, reserve={"share": 0.1, "by": by})
    assert by in next(check_reserve(one.columns, one.target, one.split, (), one.reserve)).message


def test_a_table_that_was_selected_by_outcome_gets_a_note(plain):
    selected = NEW[(NEW["y"] == "Yes") | (NEW["shop"] < 10)]
    notes = [" ".join(score(plain, one).notes) for one in (NEW, selected)]
    assert ["selected by their outcome" in one for one in notes] == [False, True]


def test_weights_are_read_for_the_kept_rows(plain):
    found = score(plain, ROWS.assign(amount=[*range(999), None]), weight="amount")
    assert list(found.weights) == pytest.approx([*range(600, 999), float("nan")], nan_ok=True)
    with pytest.raises(DataError, match="weights the rows"):
        score(plain, ROWS, weight="amount")
