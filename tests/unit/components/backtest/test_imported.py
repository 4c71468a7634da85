"""An imported model proves that rows are unseen by its training rows or a cut-off date."""

import pickle

import numpy as np
import pandas as pd
import pytest
import sluice
from sklearn.ensemble import RandomForestRegressor
from sklearn.linear_model import Ridge
from sluice.errors import InvalidInputError, SluiceWarning
from sluice_components.backtest.scoring import score_table
from sluice_components.project.source import Source
from sluice_package.package import ModelPackage
from support.cli.command_line import sluice as run_sluice
from support.models import backtests
from support.models.backtests import IN_CANDIDATE, MAYBE_IN_CANDIDATE, score

ROWS = backtests.ROWS.assign(y=backtests.ROWS["a"] + backtests.ROWS["d"])
OLD, NEW, INPUTS = ROWS[:480], ROWS[480:], list("abc")
LINEAR = Ridge().fit(OLD[INPUTS], OLD["y"])


@pytest.fixture
def package(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def make(model=LINEAR, sample=NEW, **keys):
        made = sluice.Client().import_model(model, sample, target="y", **keys)
        return ModelPackage.open(made.folder.absolute())

    return make


def test_training_rows_are_left_out_and_rounded_copies_prevent_safe(package):
    model = package(training_data=OLD[INPUTS])
    found = score(model, ROWS)
    assert (found.left_out, found.against_safe) == ({IN_CANDIDATE: 480}, ())
    assert "rounded" in score(model, ROWS.round(dict.fromkeys(INPUTS, 2))).against_safe[0]


def test_a_cut_off_date_proves_only_rows_with_a_later_time(package):
    model = package(trained_until="2024-01-20")
    found = score(model, ROWS, time="at")
    assert found.left_out == {IN_CANDIDATE: 480, MAYBE_IN_CANDIDATE: 14}
    assert any("any earlier row" in note for note in found.notes)
    assert not found.against_safe
    assert "no time" in score(model, NEW).against_safe[0]


def test_repeated_inputs_get_advice_that_proves_the_rows_unseen(package):
    rows = ROWS.round(dict.fromkeys(INPUTS, 0))
    old, new = rows[:480], rows[500:]
    with pytest.warns(SluiceWarning):
        hashed, dated = [
            package(sample=NEW, training_data=old[INPUTS], to=name, **keys)
            for name, keys in {"hashed": {}, "dated": {"trained_until": "2024-01-20"}}.items()
        ]

    (advice,) = score(hashed, new, time="at").against_safe

    assert "--training-data" not in advice
    assert "--trained-until, and backtest on later rows" in advice
    assert not score(dated, new, time="at").against_safe
    assert not score(hashed, new, assume_unseen=True).against_safe


@pytest.mark.parametrize("form", ["csv", "parquet", "declared"])
def test_days_begin_at_local_midnight(package, form):
    local = pd.Series(pd.date_range("2024-06-03", "2024-06-06", len(NEW) + 1)[:-1], NEW.index)
    times = local.dt.floor("s")
    rows = NEW.assign(at=times if form == "declared" else times.dt.tz_localize("America/Denver"))
    (rows.to_parquet if form == "parquet" else rows.to_csv)("table")
    source = Source(path="table", timezone="America/Denver" if form == "declared" else None)
    job = backtests.build_job(package(), time="at", assume_unseen=True, base=".")

    found = score_table(job, source)

    assert len(np.unique(found.build_table(found.stable).times // 86_400)) == 3
    assert found.times[0] == pd.Timestamp("2024-06-03 06:00").timestamp()


def test_a_sample_with_training_rows_gets_a_warning(package):
    with pytest.warns(SluiceWarning, match="48% of the sample's rows"):
        package(sample=ROWS, training_data=OLD)


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"training_data": OLD, "personal": ["id"]}, "personal data.*trained_until"),
        ({"training_data": OLD[["a", "b"]]}, "training_data.*no column 'c'"),
        ({"trained_until": "01/02/2024"}, "is not a time"),
        ({"time": "plan"}, "plan"),
    ],
)
def test_an_unusable_proof_is_refused(package, keys, message):
    with pytest.raises(InvalidInputError, match=message):
        package(**keys)


def test_a_table_that_is_wrongly_assumed_unseen_looks_memorized(package):
    forest = RandomForestRegressor(20, random_state=0).fit(OLD[INPUTS], OLD["y"])
    model, keys = package(forest), {"stable": package(), "assume_unseen": True}
    assert "looks memorized" in score(model, ROWS, **keys).notes[0]
    assert "memorized" not in " ".join(score(model, NEW, **keys).notes)


@pytest.mark.parametrize(
    ("labels", "cause", "may_prove_harm"),
    [
        (-ROWS["y"], "worse than chance", False),
        (ROWS["y"].to_numpy()[::-1], "no better than chance", True),
        (ROWS["y"].mask(ROWS.index % 20 == 0, -999), "label -999", True),
    ],
)
def test_labels_that_fit_neither_model_prevent_safe(package, labels, cause, may_prove_harm):
    found = score(package(), ROWS.assign(y=labels), assume_unseen=True)
    assert cause in found.against_safe[0]
    assert (not found.against_harm) == may_prove_harm


def test_a_table_of_approved_rows_gets_a_warning(tmp_path):
    model, rows = backtests.train(tmp_path), backtests.NEW
    whole = score(model, rows)
    approved = score(model, rows[whole.stable.predictions == "Yes"])
    assert "approved" in approved.notes[0]
    assert "approved" not in " ".join(whole.notes)


@pytest.mark.slow
def test_the_command_stores_both_proofs_and_the_default_columns(tmp_path):
    (tmp_path / "model.pkl").write_bytes(pickle.dumps(LINEAR))
    OLD.to_csv(tmp_path / "old.csv", index=False)
    NEW.to_csv(tmp_path / "new.csv", index=False)
    line = (
        "package --from model.pkl --data new.csv --target y --to package --time at --group shop"
        " --training-data old.csv --trained-until 2024-01-21"
    )
    assert run_sluice(tmp_path, *line.split()).returncode == 0
    found = score(ModelPackage.open(tmp_path / "package"), ROWS)
    assert (found.left_out, len(set(found.groups))) == ({IN_CANDIDATE: 504}, 100)
