"""Batch prediction with a model whose input `amount` comes from a feature view."""

from contextlib import closing

import numpy as np
import pandas as pd
import pytest
import sluice
from sluice_components.errors import ExportError, SourceError
from sluice_components.export.edge import export_edge
from sluice_components.predict.errors import OutputError
from sluice_components.predict.model import choose_stable
from sluice_ledger.records import Label
from sluice_ledger.url import open_ledger, sqlite_url
from sluice_package.package import ModelPackage
from support.ledger.inputs import POLICY
from support.ledger.outcomes import paired_outcomes
from support.messages import assert_message, raises
from support.models.batches import answer, run_batch
from support.models.packages import loan_model
from support.models.view_packages import DEBT_EVENTS, change_window, debt_package

HEADER = "customer,asked_at,age,region,member\n"
OTHERS = {"age": 40, "region": "north", "member": True}
MODEL = loan_model()


@pytest.fixture
def folder(tmp_path):
    debt_package(tmp_path / "model")
    (tmp_path / "debts.csv").write_text(DEBT_EVENTS)
    return tmp_path


def write_rows(*rows):
    return HEADER + "".join(f"{row},40,north,true\n" for row in rows)


def expect(*amounts):
    rows = pd.DataFrame([{"amount": amount, **OTHERS} for amount in amounts])
    return pytest.approx(MODEL.predict_proba(rows).max(axis=1).tolist())


@pytest.mark.slow
def test_each_row_gets_the_values_of_its_time_in_any_chunk(folder):
    days = ["2024-01-03T01:00", "2024-01-01T01:00", "2024-01-01T00:00", "2024-01-02T12:00"]
    (folder / "in").mkdir()
    (folder / "in" / "a.csv").write_text(write_rows(*(f"1,{day}" for day in days[:3])))
    (folder / "in" / "b.csv").write_text(write_rows(f"1,{days[3]}", f"7,{days[0]}", f"1,{days[1]}"))
    run_batch(folder, "in", keep=["age"])
    found = pd.read_parquet(folder / "out.parquet")
    assert found["confidence"].tolist() == expect(100, 9000, np.nan, np.nan, np.nan, 9000)
    assert list(found.columns[:2]) == ["age", "prediction"]


@pytest.mark.slow
def test_a_row_with_an_invalid_key_time_or_feature_is_rejected(folder):
    found = answer(folder, write_rows("x,2024-01-03", "1,soon", "2,2024-01-04", "1,2024-01-04"))
    reasons = found["refusal_reason"].str.partition(":")[0]
    assert reasons.fillna("").tolist() == ["customer", "asked_at", "amount", ""]


def test_a_source_without_times_gets_the_current_values_and_a_warning(folder):
    (folder / "debts.csv").write_text(f"{DEBT_EVENTS}1,{pd.Timestamp.now('UTC'):%FT%T},7000\n")
    (folder / "in.csv").write_text("customer,age,region,member\n1,40,north,true\n")
    assert_message(run_batch(folder).warnings[0], "asked_at")
    assert pd.read_parquet(folder / "out.parquet")["confidence"].tolist() == expect(7000)


def test_a_missing_key_or_view_source_is_reported(folder):
    with raises(SourceError, "UnknownColumn", "customer"):
        answer(folder, "amount,age,region,member\n1,40,north,true\n")
    (folder / "debts.csv").unlink()
    with raises(SourceError, "FileNotFound", "debts", "--base"):
        answer(folder, write_rows("1,2024-01-04"))


def test_the_output_cannot_replace_the_source_of_a_view(folder):
    (folder / "in.csv").write_text(write_rows("1,2024-01-04"))
    with raises(OutputError, "OutputOverlapsSource", "debts.csv"):
        run_batch(folder, "in.csv", "debts.csv")


@pytest.mark.slow
def test_a_shadow_candidate_gets_its_own_definition_of_a_feature(folder):
    debt_package(folder / "next", spec=change_window(hours=72))
    status = {
        "stable": {"name": "loans-1", "uri": str(folder / "model")},
        "candidate": {"name": "loans-2", "uri": str(folder / "next")},
        "traffic": {"mirrorPercent": 100},
    }
    model = choose_stable({"metadata": {"name": "loans"}, "status": status}).model_dump()
    url = sqlite_url(folder / "ledger.db")
    (one,) = answer(folder, write_rows("1,2024-01-03T01:00"), ledger=url, model=model)["request_id"]
    with closing(open_ledger(url)) as ledger:
        ledger.append_labels([Label(request_id=one, row=0, label="1", at=1.0)])
        assert paired_outcomes(ledger, "loans", "loans-1", "loans-2", 0).better == 1


def test_a_loaded_model_takes_keys_and_ignores_a_column_of_the_feature(folder):
    model = sluice.load_model(folder / "model", base=folder)
    row = {"customer": 1, "asked_at": pd.Timestamp("2024-01-01T01:00"), "amount": 3.0, **OTHERS}
    assert model.predict(pd.DataFrame([row]))["confidence"].tolist() == expect(9000)


def test_an_edge_bundle_is_refused(folder):
    with raises(ExportError, "ViewsUnsupported", "debts", "`sluice predict`"):
        export_edge(ModelPackage.open(folder / "model"), folder / "bundle")


def test_recorded_rows_have_their_keys_time_and_features(folder):
    rows = write_rows("bad,2024-01-01T01:00", "1,2024-01-01T01:00", ",2024-01-01T01:00")
    with closing(open_ledger(url := sqlite_url(folder / "ledger.db"))) as ledger:
        ledger.set_recording("loans", POLICY)
        answer(folder, rows, ledger=url, model={"deployment": "loans", "revision": "loans-1"})
        (found,) = ledger.read_inputs("loans", 0).blocks
        assert ledger.erase("1").recorded_inputs == 1
    assert (found.columns["customer"], found.columns["amount"]) == ([1, None], [9000, None])
    assert found.format_inputs(0)["asked_at"] == "2024-01-01T01:00:00+00:00"
