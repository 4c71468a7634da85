"""Which rows of a batch become evidence for a candidate."""

from collections import Counter
from contextlib import closing

import pandas as pd
import pytest
from sluice.services.labels.outcomes import build_labels, submit_labels
from sluice_components.predict.model import choose_stable
from sluice_core.tally import TallyQuery
from sluice_core.types import GateQuery
from sluice_ledger.queries import PairLogQuery
from sluice_ledger.url import open_ledger, sqlite_url
from sluice_operator.evidence.ledger import LedgerEvidence
from support.ledger.postgres_server import postgres
from support.ledger.service import service, token_of
from support.models.backtests import NEW, OLD, ROWS, train
from support.models.batches import run_batch
from support.tiers import integration

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def models(tmp_path_factory):
    tables = (one[[*"abcd", "y"]] for one in (OLD[:300], OLD[200:]))
    return [str(train(tmp_path_factory.mktemp("model"), one).folder) for one in tables]


@pytest.fixture
def url(request, tmp_path, monkeypatch):
    if getattr(request, "param", "file") == "file":
        yield sqlite_url(tmp_path / "ledger.db")
        return
    monkeypatch.setenv("SLUICE_LEDGER_TOKEN", token_of("serving"))
    with postgres() as server, service(server.database(), tmp_path) as address:
        yield address.url


@pytest.fixture
def score(tmp_path, models, url):
    def run(rows, *, name="m-2", percent=100, anchor="", gates=(), **options):
        status = {
            "stable": {"name": "m-1", "uri": models[0]},
            "candidate": {"name": name, "uri": models[1]},
            "traffic": {"mirrorPercent": percent},
            "history": [{"anchor": {"name": "m-0", "uri": anchor}}] if anchor else [],
            "gates": gates,
        }
        spec = {"strategy": {"steps": [{"backtest": {}}]}}
        choice = choose_stable({"metadata": {"name": "m"}, "spec": spec, "status": status})
        rows.to_csv(tmp_path / "in.csv", index=False)
        return run_batch(tmp_path, ledger=url, model=choice.model_dump(), **options)

    return run


def read_pairs(url):
    with closing(open_ledger(url)) as ledger:
        return ledger.query(
            PairLogQuery(deployment="m", stable="m-1", candidate="m-2", cursor=0, since=0)
        )


def test_rows_that_either_model_has_learned_from_are_left_out(score):
    report = score(ROWS[::-1], keep=("id",))
    assert 600 <= report.training_rows == 1000 - report.mirrored < 610  # a few nearly equal one
    for rows in (OLD, OLD.round(dict.fromkeys("abcd", 3))):
        report = score(rows)
        assert (report.recorded, report.mirrored) == (True, 0)
        assert "score newer rows" in report.warnings[-1]


def test_the_first_pairs_and_labels_of_a_sorted_file_have_both_classes(score, url, tmp_path):
    score(NEW.sort_values("a"))
    written = pd.read_parquet(tmp_path / "out.parquet")
    with closing(open_ledger(url)) as ledger:
        submit_labels(ledger, build_labels(written, written["y"], 0, correct=False, by=""))
    pairs = read_pairs(url)
    assert 25 < pairs.stable[:100].count("Yes") < 75
    assert 25 < pairs.labels[400:500].count("Yes") < 75


@pytest.mark.parametrize(("subject", "change"), [("", 0), ("id", 1)])
def test_a_repeated_row_is_sampled_again_and_keeps_its_user(score, url, subject, change):
    count = score(NEW, percent=50, subject=subject).mirrored
    score(NEW[::-1].assign(b=NEW["b"] + change), percent=50, subject=subject)
    users = read_pairs(url).users
    assert 150 < count < 250
    assert len(set(users)) > 25
    assert (Counter(users[:count]) - Counter(users[count:])).total() < 5


def test_gates_that_wait_for_requests_are_reported(score):
    slo = {"name": "slo", "metric": "ErrorRate", "wait": {}}
    assert "`sluice rollout init m --batch`" in score(NEW, gates=[slo]).warnings[0]
    assert not score(NEW, gates=[slo | {"samples": 1}], subject="id").warnings


@pytest.mark.parametrize("url", ["file", integration("service")], indirect=True)
def test_a_missing_anchor_and_reused_rows_are_reported(score, url, models, tmp_path, monkeypatch):
    def read_window():
        query = GateQuery(
            gate="g",
            metric="Accuracy",
            comparison="Paired",
            stable="m-0.anchor",
            candidate="m-2",
            since=0,
            tally=TallyQuery(),
        )
        with (
            monkeypatch.context() as patch,
            closing(LedgerEvidence(lambda: open_ledger(url))) as source,
        ):
            patch.setenv("SLUICE_LEDGER_TOKEN", token_of("operator"))
            return source.windows("m", (query,))[0]

    report = score(NEW, anchor=str(tmp_path / "deleted"))
    assert (report.recorded, report.mirrored) == (True, 0)
    assert "anchor m-0 is unusable" in read_window().error in report.warnings[0]
    assert not score(NEW, anchor=models[0], subject="id").warnings
    assert read_window().tally.cohorts[0][0] > 390
    assert "1 other candidate" in score(NEW[::-1], name="m-3").warnings[0]
