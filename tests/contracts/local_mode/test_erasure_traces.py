"""After an erasure, no byte of a running installation has a value that only that person sent."""

import shutil
from pathlib import Path

import numpy as np
import pandas as pd
import pyarrow.parquet as pq
import pytest
import sluice
from sklearn.compose import make_column_transformer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder
from sluice.services.erasure.procedure import reapply_if_restored
from support.eventually import eventually

NAME, PERSON = "claims", "member-90417"
OWN = {"amount": 73194.62581, "branch": "qzbranch", "channel": "qzchannel", "note": "qznote"}
TRACES = [PERSON, *map(str, OWN.values()), "qzlabel", "qzlabeller", "qzevent"]
COMMON = "harbour"
"""A new category that many people send."""


def build_rows(count):
    rng = np.random.default_rng(count)
    return pd.DataFrame(
        {
            "amount": rng.normal(size=count).round(2),
            "branch": rng.choice(["north", "south"], count),
            "channel": rng.choice(["app", "desk"], count),
            "note": rng.choice(["urgent", "routine"], count),
        }
    )


def deploy(client):
    past = build_rows(1000)
    truth = np.where(past["amount"] > 0, "pay", "check")
    texts = OneHotEncoder(handle_unknown="ignore"), ["branch", "channel", "note"]
    model = make_pipeline(
        make_column_transformer(texts, remainder="passthrough"), LogisticRegression()
    ).fit(past, truth)
    version = sluice.import_model(model, past.assign(y=truth), target="y", name=NAME).model
    client.configure_archive(".sluice/archive")
    spec = {"model": {"uri": version.uri}, "strategy": {"type": "Immediate"}}
    spec |= {"recording": {}, "monitor": {"review": {"random": "1"}}}
    client.apply(
        {
            "apiVersion": "sluice.dev/v1alpha1",
            "kind": "ModelDeployment",
            "metadata": {"name": NAME},
            "spec": spec,
        }
    )
    client.up()
    client.rollout(NAME).wait()


def send_traffic(client):
    rows = build_rows(220).assign(who=[f"member-{n}" for n in range(220)])
    rows.loc[:39, ["who", *OWN]] = PERSON, *OWN.values()
    rows.loc[40:99, "branch"] = COMMON
    rows.loc[100, "note"] = f"Referred by {PERSON}, a neighbour"

    def is_reviewed():
        """The server selects rows only after it has read the monitor's policy."""
        client.predict(NAME, rows.loc[[0, 100]], subject_column="who")
        waiting = client.reviews(NAME).to_csv()
        return OWN["note"] in waiting and "Referred" in waiting

    eventually(is_reviewed, within=90, every=0.5)
    own = client.predict(NAME, rows, subject_column="who")["request_id"][:40]
    with pytest.warns(sluice.SluiceWarning, match="qzlabel"):
        client.label(own, ["qzlabel", "pay"] * 20, by="qzlabeller")
    client.event(own, "refund", OWN["amount"], event_id=[f"qzevent-{n}" for n in range(40)])


def find_traces(folder: Path):
    found = set()
    for file in (one for one in folder.rglob("*") if one.is_file()):
        content = file.read_bytes()
        if file.suffix == ".parquet":  # compressed
            content += repr(pq.read_table(file).to_pylist()).encode()
        found |= {(one, str(file.relative_to(folder))) for one in TRACES if one.encode() in content}
    return found


def test_no_store_log_or_object_keeps_a_value_of_an_erased_person(
    tmp_path_factory, monkeypatch, request
):
    monkeypatch.chdir(folder := tmp_path_factory.mktemp("site"))
    home, backup = folder / ".sluice", tmp_path_factory.mktemp("backup") / "copy"
    client = sluice.Client(home=home)
    request.addfinalizer(client.down)
    deploy(client)
    send_traffic(client)
    eventually(lambda: client.incidents(NAME), within=90)
    eventually(lambda: COMMON in client.monitor(NAME).inputs.to_csv(), within=30)
    client.configure_archive(flush=True)
    client.down()
    shutil.copytree(home, backup)
    assert {one for one, _ in find_traces(folder)} >= set(TRACES)

    assert client.erase(PERSON).status == "Complete"
    assert find_traces(folder) == set()
    assert "Referred by ************, a neighbour" in client.reviews(NAME).to_csv()

    shutil.rmtree(home)
    shutil.copytree(backup, home)
    reapply_if_restored(home, folder / "build")  # as `up` does
    assert find_traces(folder) == set()
