"""Served features equal an independent count and training's values, in any time zone."""

import json
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pandas as pd
import pytest
import sluice
from sluice_components.project.load import load_project
from support.models.stages import run_stages
from support.serving.process import Server, running

HOUR = timedelta(hours=1)


@pytest.mark.parametrize("zone", ["America/Los_Angeles", "UTC", "Asia/Tokyo"])
def test_offline_and_served_features_agree(tmp_path, monkeypatch, zone):
    now = datetime.now(UTC).replace(microsecond=0)

    def write(time):
        return f"{time.astimezone(ZoneInfo(zone)):%d.%m.%Y %H:%M:%S}"

    # One of the long windows starts on the other side of a clock change, whatever the date.
    hours = {f"last_{n}h": n for n in (6, 2400, 4800, 7200)}
    ages = [
        (key, start + n - 5.5)
        for key in range(40)
        for start in hours.values()
        for n in range(key % 9 + start % 7)
    ]
    events = pd.DataFrame(
        [(key, write(now - age * HOUR)) for key, age in ages], columns=["key", "at"]
    )
    events.to_csv(tmp_path / "events.csv", index=False)
    # Reading the text again resolves a repeated hour, as it must be resolved for any local time.
    read = [
        datetime.strptime(one, "%d.%m.%Y %H:%M:%S").replace(tzinfo=ZoneInfo(zone))
        for one in events["at"]
    ]
    asked = now + HOUR / 4
    counts = (
        pd.DataFrame({name: [asked - one <= n * HOUR for one in read] for name, n in hours.items()})
        .groupby(events.key)
        .sum()
    )
    rows = pd.DataFrame({"key": counts.index, "time": write(asked), "y": counts.sum(axis=1) * 1.0})
    if asked.astimezone(ZoneInfo(zone)).fold:
        rows["time"] = asked.isoformat()
    view = {
        "name": "events",
        "source": {"path": "events.csv", "timezone": zone},
        "key": ["key"],
        "time": "at",
        "aggregates": [{"name": name, "count": "*", "over": f"{n}h"} for name, n in hours.items()],
    }
    types = {"key": "integer", "time": "timestamp", "y": "float"} | dict.fromkeys(hours, "integer")
    (tmp_path / "sluice.yaml").write_text(
        json.dumps(
            {
                "name": "loans",
                "source": {"path": "rows.csv", "timezone": zone},
                "time": "time",
                "views": [view],
                "schema": [{"name": name, "type": kind} for name, kind in types.items()],
                "target": {"column": "y", "interval": 0},
                "features": {"numeric": list(hours)},
                "split": {"method": "random", "holdout": 0.25},
                "estimator": {"class": "sklearn.linear_model.LinearRegression"},
            }
        )
    )
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SLUICE_FEATURE_STORE", f"sqlite:///{tmp_path}/features.db")

    package = run_stages(load_project(tmp_path / "sluice.yaml"), rows, tmp_path)
    sluice.Client().fill_features()
    with running(
        Server(folder=tmp_path / "server", package=package.folder, digest=package.digest)
    ) as server:
        served = server.infer(rows.to_dict("records")).json()

    assert pd.read_parquet(tmp_path / "raw")[list(hours)].to_dict("list") == counts.to_dict("list")
    assert served["predictions"] == pytest.approx(rows.y.tolist(), abs=0.01)
