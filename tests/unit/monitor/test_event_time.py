"""History that is replayed in minutes is judged by the days in its rows."""

from datetime import UTC, datetime
from functools import cache
from uuid import uuid4

import numpy as np
import pandas as pd
import pytest
from sklearn.dummy import DummyClassifier
from sluice_components.holdout_predictions import RegressionPredictions
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.event_clock import EventClock
from sluice_operator.local_mode.home import Home
from sluice_package.bins import NumberBins
from sluice_package.event_times import find_event_period, measure_event_times
from sluice_package.schema import Column, Schema
from sluice_package.sketch import NumberSketch
from sluice_package.summary import Summary, summarize
from sluice_package.variation import Timeline, Variation
from support.ledger.rows import answered, truth
from support.models.batches import run_batch, seal_project
from support.models.packages import LOAN_CONTRACT, loans
from support.monitor.labelled_traffic import START, build_reference
from support.monitor.monitored_model import MonitoredModel

DAY = 86_400.0
HOUR = 3600.0
PAST = START - 1000 * DAY
ROWS_PER_DAY = 24


def to_times(seconds):
    return np.asarray(seconds, dtype=np.int64).astype("datetime64[s]")


def draw_days(rng, first, count, *, error=1.0, shift=0.0):
    """Draw hourly rows. Each day has its own level of `x` and its own size of errors."""
    rows = count * ROWS_PER_DAY
    level, scale = (np.repeat(rng.uniform(0.2, 1.8, count), ROWS_PER_DAY) for _ in range(2))
    prediction = rng.normal(100, 10, rows)
    return pd.DataFrame(
        {
            "seconds": PAST + first * DAY + HOUR * np.arange(rows),
            "x": rng.normal(2 * level + shift),
            "prediction": prediction,
            "truth": prediction + error * scale * rng.normal(size=rows),
        }
    )


@cache
def train():
    rows = draw_days(np.random.default_rng(0), 0, 300)
    seconds = rows["seconds"].to_numpy()
    holdout = RegressionPredictions(
        truth=rows["truth"].to_numpy(), predicted=rows["prediction"].to_numpy()
    )
    bins = NumberBins.from_sketch(NumberSketch.from_values(rows["x"].to_numpy()))
    swings = {"x": Timeline(seconds).measure_swings(bins, rows["x"])}
    known = {"inputs": {"x": bins}, "variation": Variation(inputs=swings), "time": "time"}
    return rows, build_reference(holdout, seconds).model_copy(update=known)


@pytest.fixture
def model(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        model = MonitoredModel(Home(root=tmp_path).objects, ledger, interval="1s")
        model.put_reference(train()[1])
        yield model


def replay(model, rows, *, has_labels=True, has_time=True):
    """Send 240 rows a minute. Their labels reach the monitor before their summary does."""
    reference = model.reference.model_copy(update={"time": "time" if has_time else ""})
    for start in range(0, len(rows), 240):
        part, now = rows[start : start + 240], model.now.timestamp()
        if has_labels:
            ids = [uuid4().hex for _ in range(len(part))]
            model.ledger.append_predictions(
                answered(one, model.revision, prediction=str(value), at=now)
                for one, value in zip(ids, part["prediction"], strict=True)
            )
            model.ledger.append_labels(map(truth, ids, map(str, part["truth"])))
            model.wait(1)
        inputs = {"x": part["x"], "time": to_times(part["seconds"])}
        summary = summarize(reference, inputs, part["prediction"], period=(now, now))
        model.report(summary.model_dump_json())
        model.wait(1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("error", "has_time", "state"),
    [(1, True, "Ok"), (2.2, True, "Alarm"), (2.2, False, "Suspected")],
)
def test_decay_in_a_replay_is_proven_by_the_days_that_it_covers(model, error, has_time, state):
    replay(model, draw_days(model.rng, 300, 60, error=error), has_time=has_time)
    last = datetime.fromtimestamp(PAST + 360 * DAY - HOUR, UTC) if has_time else None
    status = model.status
    assert (status.state, status.last_event_time) == (state, last)
    assert status.performance.measured[-1].event_time == last


@pytest.mark.slow
def test_one_bad_day_with_many_rows_is_only_suspected(model):
    rows = draw_days(model.rng, 300, 60, error=2.2)
    replay(model, rows.assign(seconds=PAST + rows["seconds"] % DAY))
    assert model.status.state == "Suspected"


@pytest.mark.parametrize("has_time", [True, False])
def test_a_lasting_shift_below_the_daily_swings_is_found_by_event_time(model, has_time):
    rows = draw_days(model.rng, 300, 100, shift=1.2)
    replay(model, rows, has_labels=False, has_time=has_time)
    assert model.status.inputs[0].alarm is has_time


@pytest.mark.slow
@pytest.mark.parametrize("is_shuffled", [False, True])
def test_replayed_training_rows_do_not_drift(model, is_shuffled):
    rows = train()[0]
    replay(model, rows.sample(frac=1, random_state=1) if is_shuffled else rows, has_labels=False)
    assert (model.status.state, model.incidents) == ("Ok", [])


def advance(windows, seconds=60):
    """Return the timing of each window of event times, when one arrives every `seconds`."""
    clock, timings = EventClock(), []
    for turn, times in enumerate(windows, 1):
        end, event_times = START + turn * seconds, measure_event_times(to_times(times))
        summary = Summary(start=end - seconds, end=end, rows=len(times), event_times=event_times)
        timings.append(clock.advance(summary))
        clock = timings[-1].clock
    return timings


@pytest.mark.parametrize("resolution", [1, HOUR, DAY])
@pytest.mark.parametrize("lag", [0, 30 * DAY])
def test_live_traffic_keeps_its_arrival_times_despite_stray_dates(resolution, lag):
    live = (START - lag + 1000 * turn + np.arange(0, 1000, 10) for turn in range(300))
    windows = ([0, *times // resolution * resolution, 4e9] for times in live)
    for timing in advance(windows, 1000):
        assert (timing.stretched, timing.replayed_seconds) == (timing.arrived, None)


def test_a_period_counts_once_when_shuffled_and_again_when_replayed_again():
    hours = PAST + HOUR * np.arange(2400)
    shuffled = np.random.default_rng(1).permutation(hours)
    for times, days in ((shuffled, 100), (hours, 100), (np.tile(hours, 2), 200)):
        clock = advance(times.reshape(-1, 100))[-1].clock
        assert clock.lead / DAY == pytest.approx(days, rel=0.05)


@pytest.mark.parametrize(("days", "estimate"), [(1, 60), (60, 1)])
def test_a_batch_lasts_as_long_as_its_dates_and_not_its_number_of_rows(days, estimate):
    times = measure_event_times(to_times(np.linspace(PAST, PAST + days * DAY, 1000)))
    batch = Summary(start=START - estimate * DAY, end=START, rows=1000, event_times=times)
    arrived = EventClock().advance(batch).arrived
    assert (arrived.start, arrived.end) == (START - days * DAY, START)


def test_merged_summaries_keep_their_period_and_rows_without_a_time_have_none():
    merged = Summary()
    for part in np.split(PAST + HOUR * np.arange(2400), 12):
        times = pd.Series(to_times(part)).dt.tz_localize("UTC").dt.tz_convert("Asia/Tokyo")
        merged = merged.merge(Summary(rows=200, event_times=measure_event_times(times)))
    assert find_event_period(merged.event_times) == (PAST, PAST + 2399 * HOUR)
    assert measure_event_times(np.array(["NaT"], dtype="datetime64[us]")) == ()


@pytest.mark.parametrize(
    ("time", "personal", "expected"),
    [
        ("since", False, (PAST, PAST)),
        ("since", True, None),
        ("other", False, None),
        (None, False, None),
    ],
)
def test_a_batch_reads_the_time_column_that_the_project_names(tmp_path, time, personal, expected):
    since = Column(name="since", type="timestamp", personal=personal)
    inputs = Schema(columns=(*LOAN_CONTRACT.input.columns, since))
    model = DummyClassifier().fit(
        pd.DataFrame(columns=[c.name for c in inputs.columns], index=[0, 1]), [0, 1]
    )
    seal_project(tmp_path, model, LOAN_CONTRACT.model_copy(update={"input": inputs}), time=time)
    loans(50).assign(since=to_times(PAST)).to_csv(tmp_path / "in.csv", index=False)
    assert find_event_period(run_batch(tmp_path).summary.event_times) == expected
