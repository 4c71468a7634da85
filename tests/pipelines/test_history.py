"""`sluice rehearse --history` on small tables, with real training and the real rollout rules."""

import json
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta

import numpy as np
import pandas as pd
import pytest
import sluice
from sklearn.metrics import f1_score, root_mean_squared_error
from sluice.services.installation.target import Target
from sluice.services.rehearse.history.replay import SAVE_DAYS, HistoryOptions, Replay
from sluice.services.rehearse.policy import read_policy
from sluice_cli.main import app
from sluice_core.errors import SpecError
from typer.testing import CliRunner

pytestmark = pytest.mark.integration

SINCE = datetime(2024, 1, 26, tzinfo=UTC)
DELAY = timedelta(days=2)
PROJECT = """\
name: shop
source: {path: elsewhere.csv, separator: ";"}
schema: [{name: time, type: timestamp}, {name: x, type: float}, {name: y, type: string}]
target: {column: y}
time: time
features: {numeric: [x]}
split: {method: temporal, holdout: 0.2}
estimator: {class: sklearn.linear_model.LogisticRegression}
refit: true
quality: {freshness: 1d}
"""
DEPLOYMENT = """\
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: shop}
spec:
  model: {uri: "models:/shop@live"}
  retraining: {project: sluice.yaml, schedule: "0 4 * * 1", triggers: []}
  strategy:
    type: Shadow
    steps:
    - backtest: {source: rows.parquet}
    - mirror: {percent: 100}
    - analysis: {gates: [quality], maxDuration: 5d}
  gates:
  - {name: quality, role: Objective, metric: Accuracy, comparison: Paired, margin: "0.2",
     tolerance: "0.1", minSamples: 50, labels: {maturity: 48h}}
"""


def build_rows(days=42):
    rng = np.random.default_rng(1)
    time = pd.date_range("2024-01-01", periods=96 * days, freq="15min")
    x = rng.normal(size=len(time))
    y = np.where(x + rng.normal(0, 0.3, len(x)) > np.linspace(-1, 1, len(x)), "buy", "leave")
    return pd.DataFrame({"time": time, "x": x, "y": y})


def add_stray_date(rows):
    return pd.concat([rows, rows[:1].assign(time=pd.Timestamp("2042-01-01"))])


@pytest.fixture
def files(tmp_path):
    build_rows().sample(frac=1, random_state=0).to_parquet(tmp_path / "rows.parquet")
    (tmp_path / "sluice.yaml").write_text(PROJECT)
    (tmp_path / "shop.yaml").write_text(DEPLOYMENT)
    return tmp_path


def build_options(files, **changes):
    policy, table = read_policy(files / "shop.yaml", Target()), str(files / "rows.parquet")
    return HistoryOptions(history=table, policy=policy, label_delay=DELAY, since=SINCE, **changes)


def run(*arguments):
    return CliRunner().invoke(app, ["rehearse", *map(str, arguments)])


class Watched(Replay):
    """Records how much later than its row each label becomes visible, and through what."""

    def __init__(self, stack, options):
        self.ages = {"table": [], "ledger": []}
        super().__init__(stack, options)

    def export(self):
        super().export()
        newest = pd.read_parquet(self.folder / "rows.parquet")["time"].max().tz_localize(UTC)
        self.ages["table"].append(self.world.now - newest)

    def open_ledger(self, file):
        ledger = super().open_ledger(file)
        append = ledger.append_labels

        def watch(labels):
            newest = max(self.history.times[int(one.request_id)] for one in labels)
            self.ages["ledger"].append(self.world.now - datetime.fromtimestamp(newest, UTC))
            return append(labels)

        ledger.append_labels = watch
        return ledger


def test_nothing_sees_a_label_before_it_arrives(files, monkeypatch):
    (audit := files / "ledger.db").touch()
    monkeypatch.setenv("SLUICE_LEDGER_URL", f"sqlite:///{audit}")
    with ExitStack() as stack:
        replay = Watched(stack, build_options(files))
        (files / "rows.parquet").unlink()  # so that the two watched paths are the only ones
        report = replay.run()

    assert report.details["promotions"] >= 1
    for ages in replay.ages.values():
        assert DELAY <= min(ages) <= DELAY + timedelta(minutes=15)
    assert "rows.parquet" not in json.dumps(report.details["messages"])
    assert not audit.read_bytes()


def test_interrupted_rehearsal_resumes_with_the_same_result(files):
    options = build_options(files, keep=files / "kept")
    with ExitStack() as stack:
        whole = Replay(stack, build_options(files)).run()
    with ExitStack() as stack:
        interrupted = Replay(stack, options)
        for _ in range(SAVE_DAYS + 2):
            interrupted.play_day()
    with ExitStack() as stack:
        resumed = Replay(stack, options)
        assert resumed.progress.day == SAVE_DAYS
        report = resumed.run()

    pd.testing.assert_frame_equal(report.served, whole.served)
    assert report.details["loss"] == whole.details["loss"]
    assert whole.details["loss"]["always"] < whole.details["loss"]["never"]


@pytest.mark.parametrize(
    ("target", "metric"),
    [("y", "error rate"), ("rare", "1 - F1"), ("amount", "root mean squared error")],
)
def test_table_alone_is_enough(tmp_path, target, metric):
    rows = build_rows(days=16)
    noisy = rows["x"] + np.random.default_rng(2).normal(0, 0.6, len(rows))
    rows.loc[noisy > 1, "y"] = "return"
    rows.loc[rows.index[-3:], "y"] = "complain"  # a class that the first model lacks
    rows = rows.assign(rare=(noisy > 1.7).astype(int), amount=50 + noisy)[["time", "x", target]]
    table, file, page = (tmp_path / name for name in ("rows.csv", "served.parquet", "page.html"))
    rows.to_csv(table, index=False)

    result = run(
        *("--history", table, "--target", target, "--time", "time", "--label-delay", "1d"),
        *("--since", "2024-01-15", "--served", file, "--html", page, "-o", "json"),
    )

    assert result.exit_code == 0, result.output
    shown, served = json.loads(result.stdout), pd.read_parquet(file)
    expected = rows[rows["time"] >= "2024-01-15"]
    assert served["time"].tolist() == expected["time"].tolist()
    assert served["label"].tolist() == pytest.approx(expected[target].tolist())
    label, prediction = served["label"], served["prediction"]
    if target == "y":
        loss = (label != prediction).mean()
    elif target == "rare":
        loss = 1 - f1_score(label, prediction)
    else:
        loss = root_mean_squared_error(label, prediction)
    assert (shown["metric"], shown["loss"]["sluice"]) == (metric, pytest.approx(loss))
    assert "Always retrain" in page.read_text()


def test_table_may_have_nanoseconds_and_nested_columns(tmp_path):
    rows = build_rows(days=16)
    rows["time"] = rows["time"].dt.as_unit("ns").dt.tz_localize("Asia/Tokyo") + pd.Timedelta(1)
    rows.assign(tags=[["a"]] * len(rows), raw=b"\xff").to_parquet(table := tmp_path / "a.parquet")

    report = sluice.Client().rehearse_history(
        table, target="y", time="time", since=datetime(2024, 1, 15, tzinfo=UTC)
    )

    assert len(report.served) == (rows["time"] >= "2024-01-15T00:00Z").sum()


@pytest.mark.parametrize(
    ("change", "given", "message"),
    [
        (None, {"target": "z"}, "no column 'z'"),
        (None, {"time": "tme"}, "did you mean 'time'"),
        (None, {"time": ""}, "needs a target column and a separate time column"),
        (None, {"time": "x"}, "'x'"),
        (None, {"label_delay": "60d"}, "too little history"),
        (None, {"label_delay": "soon"}, "soon"),
        (None, {"since": datetime(2030, 1, 1, tzinfo=UTC)}, "too little history"),
        (lambda rows: rows[:30], {}, "too little history"),
        (lambda rows: rows[:0], {}, "no rows"),
        (lambda rows: rows.assign(time=rows["time"].shift(2)), {}, "2 of 4,032 rows have no valid"),
        (add_stray_date, {}, "no rows for more than 365 days before 2042-01-01"),
        (lambda rows: rows.assign(y="buy"), {}, "'y'"),
    ],
)
def test_unusable_table_is_refused_with_its_cause(tmp_path, change, given, message):
    (change or pd.DataFrame)(build_rows()).to_parquet(table := tmp_path / "rows.parquet")

    with pytest.raises(sluice.SluiceError, match=message):
        sluice.Client().rehearse_history(table, **{"target": "y", "time": "time"} | given)


def test_folder_with_other_files_is_left_alone(files):
    with pytest.raises(sluice.SluiceError, match="contains other files"):
        sluice.Client().rehearse_history(
            files / "rows.parquet", target="y", time="time", keep=files
        )

    assert (files / "shop.yaml").exists()


def test_view_that_would_show_a_label_early_is_refused(files):
    columns = "{name: shop, type: string}, {name: before, type: string, nullable: true}"
    text = PROJECT.replace("schema: [", f"schema: [{columns}, ")
    view = "name: last, source: {path: rows.parquet}, key: [shop], time: time, delay: 1d"
    text += f"views: [{{{view}, latest: [y], rename: {{y: before}}}}]\n"
    (files / "sluice.yaml").write_text(text.replace("[x]}", "[x], categorical: [before]}"))

    with ExitStack() as stack, pytest.raises(SpecError, match="before its labels arrive"):
        Replay(stack, build_options(files))


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((), "specify a ModelDeployment"),
        (("-f", "shop.yaml", "--time", "time"), "--time needs --history"),
        (("--history", "rows.csv", "--runs", "5"), "--runs does not apply"),
        (("--history", "rows.csv", "--served", "rows.csv"), "cannot write"),
    ],
)
def test_options_of_the_other_mode_are_refused(arguments, message):
    result = run(*arguments)

    assert (result.exit_code, message in result.output) == (2, True)
