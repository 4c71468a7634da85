"""An imported model has the same reasons in Python, `sluice ask`, a batch and the console."""

import json

import pandas as pd
import pytest
import sluice
from lightgbm import LGBMRegressor
from sluice.services.installation.target import Target
from sluice_features.online import open_store, write_values
from sluice_features.online.writer import read_clock
from support.cli.command_line import sluice as run
from support.console.client import open_console
from support.eventually import eventually
from support.models.importing import INPUTS, LIVE, SAMPLE, TRAIN
from support.models.view_packages import DEBTS, debt_package

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def test_a_model_with_a_view_has_reasons_for_the_features_of_its_key(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    debt_package(tmp_path / "package")
    monkeypatch.setenv("SLUICE_FEATURE_STORE", url := f"sqlite:///{tmp_path}/features.db")
    with open_store(url) as store:
        debts, now = {"customer": [1, 2], "amount": [900.0, 9000.0]}, read_clock()
        write_values(store, DEBTS, debts, as_of=now, event_time=now)
    client, row = sluice.Client(), {"age": 40, "region": "north", "member": True, "amount": 1.0}
    try:
        client.deploy((tmp_path / "package").as_uri(), name="loans").wait()
        found = client.predict("loans", pd.DataFrame(row | {"customer": [1, 2]}), reasons=True)
    finally:
        client.down()

    assert found["reason_amount"].nunique() == 2
    assert found.filter(like="reason").sum(axis=1).tolist() == pytest.approx([*found["confidence"]])


def test_every_path_gives_the_same_reasons_until_the_subject_is_erased(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    model = LGBMRegressor(n_estimators=20, verbose=-1, n_jobs=1).fit(TRAIN[INPUTS], TRAIN["amount"])
    client, row = sluice.Client(), LIVE[:1].assign(user="ann")
    row.to_csv("row.csv", index=False)
    imported = client.import_model(model, SAMPLE, name="bill", target="amount")
    try:
        client.deploy(imported.model, policy={"recording": {"sampleRate": "1"}}).wait()
        served = client.predict("bill", row, reasons=True, user_column="user").iloc[0]
        (asked,) = json.loads(run(tmp_path, "ask", "bill", "row.csv", "--reasons", "-ojson").stdout)
        batch = client.predict_batch(imported.model, row, reasons=True).predictions.iloc[0]
        page = f"/audit?question=request&reasons=1&id={served['request_id']}"
        with open_console(Target(home=tmp_path / ".sluice")) as console:
            eventually(lambda: f"{served['reason_usage']:+.2f}"[:-1] in console.get(page).text, 60)
            client.erase(["ann"])
            assert "reasons-0" not in console.get(page).text
    finally:
        client.down()

    names = [*(f"reason_{name}" for name in INPUTS), "reasons_baseline"]
    reasons = served[names].tolist()
    assert sum(reasons) == pytest.approx(model.predict(row[INPUTS])[0], abs=1e-5)
    assert reasons == pytest.approx([asked[name] for name in names])
    assert reasons == pytest.approx(batch[names].tolist())
    assert reasons == pytest.approx(model.predict(row[INPUTS], pred_contrib=True)[0], abs=0.2)
