"""A sample in the database, and every prediction in Parquet folders."""

import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, date, datetime
from pathlib import Path
from types import MappingProxyType
from typing import Any

import duckdb
import numpy as np
import pytest
from pydantic_core import to_json
from sluice_ledger.archive import parquet
from sluice_ledger.archive.folder import Folder
from sluice_ledger.archive.policy import POLICY_FILE, ArchivePolicy
from sluice_ledger.batch import digest_user, join_subjects, pack_columns, to_columns
from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.errors import StoreError
from sluice_ledger.label_health import read_arrivals
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.queries import (
    ArchiveQuery,
    CohortClassQuery,
    KpiOutcomesQuery,
    PairedOutcomesQuery,
    RequestQuery,
    ServedAgesQuery,
)
from sluice_ledger.recorded_inputs import InputBlock, RecordingPolicy
from sluice_ledger.records import Label, Prediction, Target
from sluice_ledger.retention import Retention
from sluice_ledger.sampling import PROBE_RATE, select_sample
from sluice_ledger.server.request_body import RECORD_TYPES, parse_body
from sluice_ledger.server.settings import SettingsError, settings_of
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.controller.label_sync import LabelSync
from sluice_operator.controller.recording import describe_archive
from support.eventually import eventually
from support.ledger.outcomes import kpi_outcomes
from support.ledger.rows import answered, happened, queued, truth
from support.ledger.service import service
from support.ledger.world import Hands, new_database, shared_postgres
from support.servers.object_store import object_store
from support.tiers import integration

COLUMNS = "application/vnd.sluice.columns+json"
DAY = 86_400
PAIRS = PairedOutcomesQuery(deployment="churn", stable="churn-a", candidate="churn-b", cursor=0)
IDS = [f"r{one}" for one in range(1000)]
NOBODY = 1e-9
sqlite_only = pytest.mark.parametrize("site", ["sqlite"], indirect=True)


@dataclass
class Site:
    home: Path
    url: str
    stack: ExitStack
    clock: Hands = field(default_factory=Hands)

    @property
    def folder(self) -> Path:
        return self.home / "archive"

    def today(self) -> date:
        return datetime.fromtimestamp(self.clock(), UTC).date()

    def open(self, rate: float = 0.1, **more: Any):
        policy = ArchivePolicy(**{"location": str(self.folder), **more}, sample_rate=rate)
        (self.home / POLICY_FILE).write_text(policy.model_dump_json())
        (self.home / "retention-days").write_text("30")
        ledger = (
            PostgresLedger(self.url, self.today, self.clock, retention=Retention(), archive=policy)
            if self.url
            else SqliteLedger(self.home / "ledger.db", self.clock)
        )
        return self.stack.enter_context(ledger)

    def select(self, columns: str = "count(*)", rest: str = "") -> list[Any]:
        return duckdb.sql(f"SELECT {columns} FROM '{self.folder}/*/*.parquet' {rest}").fetchall()


@pytest.fixture(params=["sqlite", integration("postgres")])
def site(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Site]:
    (tmp_path / "archive").mkdir()
    with ExitStack() as stack:
        yield Site(tmp_path, new_database() if request.param == "postgres" else "", stack)


def of_users(revision: str = "churn-a", **more: Any) -> list[Prediction]:
    """Five requests for each of 200 users."""
    return [
        answered(one, revision, subject=digest_user(f"user-{place % 200}"), **more)
        for place, one in enumerate(IDS)
    ]


def record_inputs(ledger, request: str) -> None:
    policy = RecordingPolicy(sample_rate=1, max_bytes=1 << 20, retention_seconds=DAY)
    ledger.set_recording("churn", policy)
    head: dict[str, Any] = {"deployment": "churn", "revision": "churn-a", "types": {"x": "integer"}}
    ledger.append_inputs(InputBlock(**head, requests=[(request, 1.0, [0])], body='{"x":[1]}'))


def test_revisions_share_a_sample_of_whole_users_and_the_archive_has_all(site: Site) -> None:
    ledger = site.open()

    assert ledger.append_predictions(of_users()) == 1000
    assert ledger.append_predictions(of_users("churn-b", mirrored=True)[::-1]) == 1000
    taken = ledger.take_labels(map(truth, IDS), answered_only=True)
    ledger.flush_archive()

    assert 50 <= taken.new <= 150
    assert (taken.unsampled, taken.unanswered, taken.refused) == (1000 - taken.new, 0, ())
    assert ledger.query(PAIRS).same == taken.new
    assert set(site.select("count(*), count_if(sampled)", "GROUP BY subject")) == {
        (10, 0),
        (10, 10),
    }
    status = ledger.query(ArchiveQuery(deployment="churn"))
    assert (status.archived, status.sampled, status.waiting) == (2000, 2 * taken.new, 0)
    assert (digest_user("user-1"),) not in site.select("subject")


@sqlite_only
def test_the_recall_of_a_rare_class_is_unbiased(site: Site) -> None:
    ledger, random = site.open(0.2), np.random.default_rng(0)
    labels = (random.random(20_000) < 0.02).astype(int)
    found = labels * (random.random(20_000) < 0.6)
    ledger.declare_targets([Target(deployment="churn", revision="churn-a", classes=("0", "1"))])
    ledger.append_predictions(answered(str(at), said=str(one)) for at, one in enumerate(found))
    ledger.append_labels(truth(str(at), str(one)) for at, one in enumerate(labels))
    site.clock.turn(100)

    rare = ledger.query(
        CohortClassQuery(
            deployment="churn", revision="churn-a", maturity_seconds=10, cursor=0, label="1"
        )
    )

    assert rare.matured == pytest.approx(4000, abs=170)  # three standard errors, like the others
    assert rare.labelled / rare.matured == pytest.approx(0.02, abs=0.007)
    assert rare.wrong / rare.labelled == pytest.approx(0.4, abs=0.16)


@sqlite_only
@pytest.mark.parametrize("rates", [(0.1, 0.5), (0.5, 0.1), (0.005, 1.0)])
def test_a_changed_rate_keeps_the_pairs_of_the_lower_one(
    site: Site, rates: tuple[float, float]
) -> None:
    site.open(rates[0]).append_predictions(map(answered, IDS))
    ledger = site.open(rates[1])
    taken = ledger.take_labels(map(truth, IDS))
    ledger.append_predictions(answered(one, "churn-b") for one in IDS)
    ledger.flush_archive()

    assert not taken.unanswered
    assert ledger.query(PAIRS).same == sum(select_sample(IDS, min(rates)))
    assert set(site.select("sample_rate, count(*)", "GROUP BY 1")) == {(one, 1000) for one in rates}


def test_early_labels_and_events_wait_for_their_prediction(site: Site) -> None:
    ledger = site.open(sample_rates={"churn": 1}).in_namespace("bank")
    ledger.append_labels(truth(one, "0") for one in IDS[:50])
    ledger.in_namespace("").append_labels(truth(one, correction=True) for one in IDS[:20])
    ledger.in_namespace("shop").append_labels(map(truth, IDS[50:60]))
    ledger.append_events(happened(one, one) for one in IDS[:30])
    ledger.maintain_archive(is_thorough=True)

    assert ledger.append_predictions(map(answered, IDS[:60])) == 60

    labels = [one.label for one in ledger.read_labelled("churn", "churn-a", 0).answers]
    assert sorted(labels) == ["0"] * 30 + ["1"] * 20
    events = KpiOutcomesQuery(deployment="churn", revision="churn-a", cursor=0, name="purchase")
    assert ledger.query(events).count == 30


def predict(name: str, requests: list[str]) -> list[Prediction]:
    return [answered(one, f"{name}-a", deployment=name) for one in requests]


def label(name: str, requests: list[str]) -> list[Label]:
    return [replace(truth(one), deployment=name) for one in requests]


def count_labelled(ledger, name: str) -> int:
    return len(ledger.read_labelled(name, f"{name}-a", 0).answers)


@pytest.mark.parametrize("later_rate", [0.1, 1])
def test_an_unnamed_label_is_ambiguous_if_a_sampled_deployment_shares_ids(
    site: Site, later_rate: float
) -> None:
    ledger = site.open(1, sample_rates={"fraud": 0.1})
    for name in ("fraud", "returns"):
        ledger.append_predictions(predict(name, IDS))
    ledger.append_predictions(predict("churn", ["alone"]))
    ledger = site.open(1, sample_rates={"fraud": later_rate})
    hidden = [one for one, kept in zip(IDS, select_sample(IDS, 0.1), strict=True) if not kept]

    taken = ledger.take_labels(map(truth, [*hidden, "alone"]))

    assert (taken.new, len(taken.refused)) == (1, len(hidden))
    assert {one.code for one in taken.refused} == {"AmbiguousLabel"}
    assert "by returns, and possibly by fraud" in taken.refused[0].reason
    assert count_labelled(ledger, "returns") == 0
    assert ledger.append_labels(label("returns", IDS)) == 1000


def test_the_label_of_an_unsampled_prediction_does_not_judge_a_later_deployment(site: Site) -> None:
    ledger = site.open(1, sample_rates={"fraud": 0.1})
    ledger.append_predictions([*predict("fraud", IDS), *predict("returns", IDS[:500])])
    ledger.append_labels(map(truth, IDS[500:]))

    ledger.append_predictions(predict("returns", IDS[500:]))

    assert count_labelled(ledger, "fraud") == sum(select_sample(IDS[500:], 0.1))
    assert count_labelled(ledger, "returns") == 0


def test_early_records_of_a_deployment_without_sampling_are_kept(site: Site) -> None:
    ledger = site.open(1, sample_rates={"fraud": 0.1})
    ledger.append_predictions(predict("returns", IDS[:100]))
    taken = ledger.take_labels([*label("returns", IDS), *label("fraud", IDS[:1])])
    ledger.append_events(replace(happened(one, one), deployment="returns") for one in IDS)
    site.clock.turn(7 * 3600)
    ledger.maintain_archive(is_thorough=True)

    ledger.append_predictions(predict("returns", IDS[100:]))

    assert (taken.new, taken.unanswered, taken.unsampled) == (1000, 900, 1)
    assert count_labelled(ledger, "returns") == 1000
    assert kpi_outcomes(ledger, "returns", "returns-a", "purchase", 0).count == 1000


def test_a_named_label_is_unsampled_although_another_deployment_has_its_row(site: Site) -> None:
    ledger, sampled = site.open(1, sample_rates={"fraud": 0.1}), sum(select_sample(IDS, 0.1))
    ledger.append_predictions([*predict("fraud", IDS), *predict("returns", IDS[:500])])

    taken = ledger.take_labels(label("fraud", IDS))
    ledger.append_predictions(predict("returns", IDS[500:]))

    assert (taken.new, taken.unanswered, taken.unsampled) == (sampled, 0, 1000 - sampled)
    again = ledger.take_labels(label("fraud", IDS), answered_only=True)
    assert (again.known, again.unsampled, again.refused) == (1000, 0, ())


def count_rows(ledger, table: str) -> int:
    with ledger._begin_read() as execute:
        return execute(f"SELECT COUNT(*) FROM {table}", {})[0][0]


def test_repeated_labels_and_events_are_held_and_counted_once(site: Site) -> None:
    ledger = expire_a_prediction(site, NOBODY)
    ledger.append_predictions(map(answered, IDS))
    ledger.take_labels(truth(f"late{one}") for one in IDS)
    labels = [replace(truth(one, row=row), subject=one) for one in IDS[:50] for row in (0, 1)]
    events = [happened(one, "r1") for one in "ab"]

    def submit() -> tuple[int, ...]:
        results = ledger.take_labels(labels * 2), ledger.take_events(events)
        return tuple(count for one in results for count in (one.unsampled, one.known))

    def measure() -> tuple[int, ...]:
        arrivals = read_arrivals(ledger, site.clock())
        return arrivals.new, count_rows(ledger, "held_outcome"), count_rows(ledger, "unsampled")

    assert submit() == (100, 100, 2, 0)
    before = measure()
    assert submit() == (0, 200, 0, 2)
    assert (measure(), before[0]) == (before, 1100)


def test_a_held_label_is_replaced_only_by_a_correction_of_its_own_scope(site: Site) -> None:
    ledger = site.open(NOBODY)
    ledger.append_labels([*map(truth, "abc"), *label("fraud", ["a"])])
    ledger.in_namespace("shop").append_labels([truth("c", "0", correction=True)])

    ledger.append_labels(truth("a", one, correction=True) for one in "020")
    stale = ledger.take_labels([truth("a"), truth("b", "1.0")])

    assert (stale.contradicting, stale.known, count_rows(ledger, "held_outcome")) == (1, 1, 5)
    assert [(one.kept, one.refused) for one in stale.contradictions] == [("0", "1")]
    bank = site.open(1).in_namespace("bank")
    bank.append_predictions(map(answered, "abc"))
    assert [one.label for one in bank.read_labelled("churn", "churn-a", 0).answers].count("0") == 1


@sqlite_only
def test_wrong_ids_and_invalid_labels_are_still_reported(site: Site) -> None:
    ledger = site.open()
    ledger.declare_targets([Target(deployment="churn", revision="churn-a", classes=("0", "1"))])
    ledger.append_predictions(map(answered, IDS))

    wrong = ledger.take_labels(truth(f"x{one}") for one in IDS)
    invalid = ledger.take_labels(truth(one, "maybe") for one in IDS)

    assert (wrong.unanswered, wrong.unsampled) == (1000, 0)
    assert [one.index for one in invalid.refused] == list(np.flatnonzero(select_sample(IDS, 0.1)))


@sqlite_only
def test_early_labels_of_unsampled_users_are_not_counted_as_late(site: Site) -> None:
    ledger = expire_a_prediction(site, 0.1)
    assert ledger.take_labels(map(truth, IDS)).retention_days == 30
    assert read_arrivals(ledger, site.clock()).late > 0

    ledger.append_predictions([*of_users(), *of_users("churn-b")])

    counts = read_arrivals(ledger, site.clock())
    assert (counts.new, counts.late, counts.probes) == (1000, 0, 0)


def expire_a_prediction(site: Site, rate: float, **more: Any):
    """Open a ledger that is older than its retention period."""
    site.open(1).append_predictions([answered("expired")])
    site.clock.turn(40 * DAY)
    ledger = site.open(rate, **more)
    if isinstance(ledger, PostgresLedger):
        ledger.maintain_partitions(30)
    return ledger


@pytest.mark.parametrize("rate", [1, 0.4, 0.002])
def test_the_share_of_late_labels_does_not_depend_on_the_rate(site: Site, rate: float) -> None:
    ledger, requests = expire_a_prediction(site, rate), [f"order-{one}" for one in range(9000)]
    ledger.append_predictions(answered(one) for at, one in enumerate(requests) if at % 3)

    for start in range(0, 9000, 3000):
        ledger.take_labels(label("churn", requests[start : start + 3000]))

    counts = read_arrivals(ledger, site.clock())
    assert (counts.new, counts.late) == (9000, pytest.approx(3000, rel=0.3))
    (condition,) = LabelSync(site.clock).sync(ledger, ("", "churn"), None)
    assert condition.reason == "LabelsTooLate"
    assert condition.message.startswith("About") == (rate < 1)


@sqlite_only
def test_one_late_probe_is_a_straggler_and_other_deployments_are_counted_exactly(
    site: Site,
) -> None:
    ledger = expire_a_prediction(site, 1, sample_rates={"fraud": 0.1})
    ledger.append_predictions(predict("fraud", IDS[500:]))
    probe = IDS[select_sample(IDS, PROBE_RATE).index(True)]

    ledger.take_labels(label("fraud", [probe, *IDS[500:]]))
    assert read_arrivals(ledger, site.clock()).late == 0
    ledger.take_labels(label("returns", IDS))
    assert read_arrivals(ledger, site.clock()).late == 1000


def test_recorded_inputs_get_their_labels_outside_the_sample(site: Site) -> None:
    ledger = site.open(NOBODY)
    ledger.append_predictions(map(answered, "ab"))
    record_inputs(ledger, "a")
    ledger.append_labels(map(truth, "ab"))
    record_inputs(ledger, "b")

    assert ledger.read_recording("churn").labelled == 2


@sqlite_only
def test_only_the_sample_is_queued_for_review(site: Site) -> None:
    ledger = site.open()
    ledger.append_predictions(map(answered, IDS))

    assert ledger.append_reviews(map(queued, IDS)) == sum(select_sample(IDS, 0.1))


def test_retries_are_archived_once(site: Site) -> None:
    ledger = site.open()
    ledger.append_predictions(map(answered, IDS[:500]))
    assert ledger.append_predictions(answered(one, at=5.0) for one in IDS[:500]) == 0
    ledger.append_predictions(map(answered, IDS[400:700]))
    ledger.flush_archive()
    for part in (IDS[10:20], IDS[600:]):
        ledger.append_predictions(map(answered, part))
        ledger.flush_archive()

    assert site.select("count(*), count(DISTINCT request_id)") == [(1000, 1000)]


def test_an_unsampled_request_is_found_before_and_after_it_is_in_a_file(site: Site) -> None:
    ledger, request = site.open(NOBODY).in_namespace("bank"), 'é"\\\n'
    tags = MappingProxyType({"(replaced)": "=0"})
    ledger.append_predictions([answered(request), answered(request, row=1, segments=tags)])
    ledger.append_predictions([answered("odd", at=1e300, confidence=np.float32(0.5))])
    ledger.in_namespace("shop").append_predictions([answered(request, "churn-b")])
    query = RequestQuery(deployment="churn", request=request)

    (part,) = ledger.query(query).parts
    ledger.flush_archive()

    assert (part.revision, part.rows, part.at, part.replaced) == ("churn-a", 2, 1000, {"0": 1})
    assert ledger.query(query).parts == (part,)
    assert [one.revision for one in ledger.in_namespace("shop").query(query).parts] == ["churn-b"]
    ages = ServedAgesQuery(deployment="churn", revisions=("churn-a", "churn-b"))
    assert ledger.query(ages).seconds == {"churn-a": 0}


def test_an_erasure_covers_files_waiting_rows_and_later_records(site: Site) -> None:
    ledger, ann = site.open(NOBODY).in_namespace("bank"), digest_user("ann")
    couple = join_subjects(digest_user("bob"), ann)
    ledger.in_namespace("shop").append_predictions([answered("own")])
    ledger.append_predictions([answered("own", "churn-b"), answered("labelled")])
    ledger.flush_archive()
    ledger.append_predictions([answered("own", subject=ann), answered("rows", row=1)])
    ledger.flush_archive()
    ledger.append_predictions([answered("rows", row_subject=couple)])
    ledger.append_labels([replace(truth("labelled"), subject="ann")])
    record_inputs(ledger, "own")

    assert ledger.erase_subjects(["ann"], dry_run=True).counts["archived_predictions"] == 2
    report = ledger.erase_subjects(["eve", "ann"])
    later = ledger.append_predictions([answered("own", "churn-c"), answered("new", subject=ann)])

    assert (report.counts["archived_predictions"], report.counts["recorded_inputs"]) == (4, 1)
    assert (report.found, report.problem, later) == ((1,), "", 0)
    assert ledger.take_labels([truth("own")]).erased == 1
    left = site.select("namespace, request_id, row_index", "ORDER BY 1")
    assert left == [("bank", "rows", 1), ("shop", "own", 0)]


def test_days_are_written_apart_and_expire_with_the_ledger(site: Site) -> None:
    ledger = site.open(NOBODY)
    ledger.append_predictions([answered("old")])
    ledger.append_labels([truth("early")])
    site.clock.turn(2 * DAY)
    ledger.append_predictions([answered("new")])
    ledger.maintain_archive()
    assert site.select("request_id") == [("old",)]
    (notes := next(site.folder.iterdir()) / "notes.txt").touch()

    site.clock.turn(30 * DAY)
    ledger.maintain_archive(is_thorough=True)

    assert site.select("request_id") == [("new",)]
    assert (ledger.read_archive().archived, notes.exists()) == (1, True)
    site.open(1).append_predictions([answered("early")])
    assert not ledger.read_labelled("churn", "churn-a", 0).answers


@sqlite_only
@pytest.mark.parametrize("cause", ["No such file", "No space left"])
def test_an_outage_is_reported_and_loses_neither_rows_nor_erasures(site: Site, cause: str) -> None:
    ledger = site.open()
    if cause == "No such file":
        site.folder.rmdir()
    else:
        (site.folder / ".partial").symlink_to("/dev/full")
    ledger.append_predictions(of_users())

    assert cause in ledger.erase_subjects(["user-7"]).problem
    assert cause in ledger.read_archive().problem
    site.folder.mkdir(exist_ok=True)
    ledger.maintain_archive(is_thorough=True)

    assert (site.select(), ledger.read_archive().problem) == ([(995,)], "")


@sqlite_only
def test_a_damaged_file_is_reported_and_blocks_no_other(site: Site) -> None:
    ledger = site.open()
    ledger.append_predictions([answered("a")])
    ledger.flush_archive()
    (file,) = site.folder.glob("*/*")
    file.write_bytes(file.read_bytes()[:-9])
    ledger.append_predictions([answered("b")])

    with pytest.raises(StoreError, match=f"{file.name} is damaged"):
        ledger.flush_archive()

    file.unlink()
    assert site.select("request_id") == [("b",)]
    (marker := site.folder / ".forget-missing").touch()
    ledger.flush_archive()
    assert (ledger.read_archive().archived, marker.exists()) == (1, False)


def unmount(site: Site):
    """Archive two files, and leave an empty mount point."""
    ledger = site.open()
    for part in (of_users()[:500], of_users()[500:]):
        ledger.append_predictions(part)
        ledger.flush_archive()
    site.folder.rename(site.home / "volume")
    site.folder.mkdir()
    return ledger


def test_missing_files_are_a_problem_and_are_erased_from_when_they_return(site: Site) -> None:
    ledger = unmount(site)

    assert "lacks 2 of its files" in ledger.erase_subjects(["user-7"]).problem
    assert ".forget-missing" in ledger.read_archive().problem
    (site.home / "volume").replace(site.folder)
    ledger.maintain_archive(is_thorough=True)

    assert (site.select(), ledger.read_archive().problem) == ([(995,)], "")


@pytest.mark.parametrize("is_thorough", [False, True])
def test_predictions_wait_while_the_mount_point_is_empty(site: Site, is_thorough: bool) -> None:
    ledger = unmount(site)
    ledger.append_predictions([*predict("fraud", ["a"]), answered("b")])
    site.clock.turn(600)

    with pytest.raises(StoreError, match="lacks 2 of its files"):
        ledger.maintain_archive(is_thorough=is_thorough)

    assert (list(site.folder.iterdir()), ledger.read_archive().waiting) == ([], 2)
    (site.home / "volume").replace(site.folder)
    ledger.flush_archive()
    assert (site.select(), ledger.read_archive().problem) == ([(1002,)], "")


@sqlite_only
@pytest.mark.parametrize("end", ["forgotten", "expired"])
def test_archiving_resumes_in_an_empty_folder_once_no_file_is_expected(
    site: Site, end: str
) -> None:
    ledger = unmount(site)
    if end == "forgotten":
        (site.folder / ".forget-missing").touch()
    else:
        site.clock.turn(32 * DAY)
    ledger.append_predictions([answered("new")])

    ledger.flush_archive()

    assert (site.select("request_id"), ledger.read_archive().problem) == ([("new",)], "")


@sqlite_only
def test_missing_files_are_a_problem_until_they_expire(site: Site) -> None:
    ledger = unmount(site)
    for _ in range(2):
        with pytest.raises(StoreError, match="lacks 2 of its files"):
            ledger.maintain_archive(is_thorough=True)

    site.clock.turn(32 * DAY)
    ledger.maintain_archive(is_thorough=True)

    assert (ledger.read_archive().archived, ledger.read_archive().problem) == (0, "")


@sqlite_only
@pytest.mark.parametrize("marker", [".forget-missing", ".other"])
def test_files_that_are_restored_during_a_pass_are_not_deleted(site: Site, marker: str) -> None:
    ledger, copies = unmount(site), iter([site.home / "volume"])
    (site.folder / marker).touch()

    def restore() -> bool:
        for copy in copies:
            shutil.copytree(copy, site.folder, dirs_exist_ok=True)
        return False

    with suppress(StoreError):
        ledger.maintain_archive(is_thorough=True, should_stop=restore)
    ledger.maintain_archive(is_thorough=True)

    assert (site.select(), ledger.read_archive().archived) == ([(1000,)], 1000)


@sqlite_only
def test_a_crash_after_an_erasure_has_emptied_a_file_leaves_none_missing(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    ledger, write = site.open(), Folder.write
    ledger.append_predictions(of_users()[:1])
    ledger.flush_archive()

    def crash(folder: Folder, name: str, content: bytes) -> None:
        write(folder, name, content)
        raise SystemExit

    monkeypatch.setattr(Folder, "write", crash)
    with pytest.raises(SystemExit):
        ledger.erase_subjects(["user-0"])
    monkeypatch.undo()

    assert not ledger.erase_subjects(["user-0"]).problem


@sqlite_only
def test_a_restored_database_or_folder_repeats_nothing_and_stays_erased(site: Site) -> None:
    with site.open() as ledger:
        ledger.append_predictions(of_users()[:300])
    backup = (site.home / "ledger.db").read_bytes()
    with site.open() as ledger:
        for part in (of_users()[300:600], of_users()[600:]):
            ledger.append_predictions(part)
            ledger.flush_archive()
    (site.home / "ledger.db").write_bytes(backup)
    shutil.copytree(site.folder, site.home / "copy")

    ledger = site.open()
    ledger.erase_subjects(["user-7"])
    assert site.select() == [(995,)]
    shutil.copytree(site.home / "copy", site.folder, dirs_exist_ok=True)
    ledger.maintain_archive(is_thorough=True)

    assert (site.select(), ledger.read_archive().archived) == ([(995,)], 995)


def back_up(site: Site) -> Callable[[], None]:
    """Copy the database, and return a function that restores the copy."""
    site.stack.close()
    if not site.url:
        backup = (site.home / "ledger.db").read_bytes()
    else:
        copy = shared_postgres().database(site.url.rpartition("/")[2], "WAL_LOG")

    def restore() -> None:
        site.stack.close()
        if site.url:
            site.url = copy
        else:
            (site.home / "ledger.db").write_bytes(backup)

    return restore


@pytest.mark.parametrize("is_written", [True, False])
def test_reapplied_erasures_cover_the_labels_and_inputs_of_unsampled_requests(
    site: Site, is_written: bool
) -> None:
    ledger = site.open(NOBODY).in_namespace("bank")
    ledger.append_predictions(answered(one, subject=digest_user(one)) for one in "abc")
    ledger.append_predictions([answered("d", row_subject="eve"), answered("d", row=1)])
    for one in "bc":
        record_inputs(ledger, one)
    ledger.append_labels([*map(truth, "abcd"), truth("d", row=1)])
    if is_written:
        ledger.flush_archive()
    restore, ledger = back_up(site), site.open(NOBODY)
    for subject in ("a", "b", "eve"):
        ledger.erase_subjects([subject])
    erasures = ledger.read_erasures()
    restore()

    report = (ledger := site.open(NOBODY).in_namespace("bank")).apply_erasures(erasures)

    assert (report.counts.get("recorded_inputs"), report.problem) == (1, "")
    assert (ledger.read_recording("churn").labelled, count_rows(ledger, "held_outcome")) == (1, 1)
    assert ledger.take_labels([truth("a"), truth("d"), truth("d", row=1)]).erased == 2
    assert site.select("request_id, row_index", "ORDER BY 1") == [("c", 0), ("d", 1)]


def test_an_erasure_that_has_emptied_a_file_is_reapplied_too(site: Site) -> None:
    ledger = site.open(NOBODY)
    ledger.append_predictions([answered("a", row_subject="ann")])
    ledger.append_labels([truth("a")])
    ledger.flush_archive()
    restore, ledger = back_up(site), site.open(NOBODY)
    ledger.erase("ann")
    erasures = ledger.read_erasures()
    restore()

    report = (ledger := site.open(NOBODY)).apply_erasures(erasures)

    assert (report.problem, count_rows(ledger, "held_outcome"), site.select()) == ("", 0, [(0,)])


def test_an_erasure_covers_a_held_label_whose_id_another_namespace_has_too(site: Site) -> None:
    ledger = site.open(NOBODY, sample_rates={"fraud": 1})
    ledger.in_namespace("shop").append_predictions(predict("fraud", ["a"]))
    ledger.in_namespace("bank").append_predictions([answered("a", row_subject="ann")])
    for namespace in ("bank", "post"):
        ledger.in_namespace(namespace).append_labels(label("churn", ["a"]))

    ledger.erase("ann")

    assert count_rows(ledger, "held_outcome") == 1


@pytest.mark.parametrize("rate", [0.3, 1])
def test_sampled_predictions_that_a_restore_has_lost_are_reported(site: Site, rate: float) -> None:
    rows = [answered(one, row_subject=one) for one in IDS]
    kept, lost = (sum(select_sample(part, rate)) for part in (IDS[:200], IDS[200:]))
    site.open(rate).in_namespace("bank").append_predictions(rows[:200])
    restore, ledger = back_up(site), site.open(rate).in_namespace("bank")
    ledger.append_predictions(rows[200:])
    ledger.flush_archive()
    restore()

    (ledger := site.open(rate).in_namespace("bank")).flush_archive()

    status, (condition,) = ledger.read_archive(), describe_archive(ledger, "churn")
    assert len(ledger.read_predictions("churn", 0).predictions) == kept == status.sampled
    assert f"the database lacks {lost} predictions" in condition.message
    assert ledger.query(ArchiveQuery(deployment="fraud")).lost == 0
    ledger.erase(IDS[200 + select_sample(IDS[200:], rate).index(True)])
    with ledger._begin_write() as execute:
        ledger._delete_expired(execute)
    assert (ledger.read_archive().sampled, ledger.read_archive().lost) == (kept, lost - 1)
    site.clock.turn(32 * DAY)
    ledger.flush_archive()
    assert ledger.read_archive().lost == 0


def test_an_archive_without_its_location_fails_erasures_until_it_has_expired(site: Site) -> None:
    site.open().append_predictions(of_users())
    site.open().flush_archive()
    (site.home / POLICY_FILE).unlink()
    with (
        PostgresLedger(site.url, clock=site.clock, retention=Retention())
        if site.url
        else SqliteLedger(site.home / "ledger.db", site.clock)
    ) as ledger:
        with pytest.raises(StoreError, match="no longer has the archive's location"):
            ledger.erase("user-7")
        site.clock.turn(32 * DAY)
        ledger.maintain_archive(is_thorough=True)

        assert not ledger.erase_subjects(["user-7"]).problem


def test_writes_continue_while_a_file_is_written(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    ledger, other, write = site.open(), site.open(), Folder.write
    ledger.append_predictions([answered("first")])

    def write_slowly(folder: Folder, name: str, content: bytes) -> None:
        assert other.append_predictions([answered("meanwhile")]) == 1
        write(folder, name, content)

    monkeypatch.setattr(Folder, "write", write_slowly)
    ledger.flush_archive()

    assert (site.select("request_id"), ledger.read_archive().waiting) == ([("first",)], 1)


KILLED = """
import os, pathlib, sys
from sluice_ledger.archive.policy import read_policy
file, url, syncs = pathlib.Path(sys.argv[1]), sys.argv[2], iter(range(int(sys.argv[3]), -1, -1))
os.fsync = lambda _: next(syncs) or os.kill(os.getpid(), 9)
if url:
    from sluice_ledger.postgres.store import PostgresLedger
    PostgresLedger(url, archive=read_policy(file)).flush_archive()
from sluice_ledger.sqlite.store import SqliteLedger
SqliteLedger(file).flush_archive()
"""


@pytest.mark.integration
@pytest.mark.parametrize(("site", "files"), [("sqlite", 0), ("postgres", 1)], indirect=["site"])
def test_kill_9_while_a_file_is_written_loses_and_repeats_nothing(site: Site, files: int) -> None:
    ledger = site.open()
    ledger.append_predictions(map(answered, IDS[:600]))
    command = [sys.executable, "-c", KILLED, str(site.home / "ledger.db"), site.url, str(files)]
    assert subprocess.run(command, check=False).returncode == -signal.SIGKILL
    assert len(list(site.folder.glob("*/*"))) == files

    ledger.append_predictions(map(answered, IDS[600:]))
    site.clock.turn(600)
    eventually(ledger.maintain_archive)

    assert site.select("count(*), count(DISTINCT request_id)") == [(1000, 1000)]
    assert (ledger.read_archive().archived, list(site.folder.glob(".*"))) == (1000, [])


@pytest.mark.integration
def test_the_service_archives_in_a_bucket(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sluice_ledger.archive.worker.PASS_SECONDS", 0.2)
    clock, status = Hands(), ArchiveQuery(deployment="churn")
    with ExitStack() as stack:
        store = stack.enter_context(object_store(tmp_path))
        for name, value in {**store.environment, "AWS_EC2_METADATA_DISABLED": "true"}.items():
            monkeypatch.setenv(name, value)
        settings = {"archive": "s3://lake/a/b/", "sample_rates": '{"churn": 0.1}'}
        address = stack.enter_context(service(new_database(), tmp_path, clock, **settings))
        ledger, http = stack.enter_context(address.ledger()), stack.enter_context(address.http())
        ledger.append_predictions(of_users())
        clock.turn(600)
        eventually(lambda: "archive_failing 1.0" in http.get("/metrics").text, 60)
        assert "check that the bucket exists" in ledger.query(status).problem
        assert ledger.take_labels(map(truth, IDS)).unsampled > 800

        (store.root / "lake").mkdir()
        eventually(lambda: "archive_failing 0.0" in http.get("/metrics").text, 60)

        assert ledger.query(status).archived == 1000
        assert ledger.erase_subjects(["user-7"]).counts["archived_predictions"] == 5
        assert ledger.query(RequestQuery(deployment="churn", request="r8")).parts
        assert len(duckdb.read_parquet(f"{store.root}/lake/a/b/*/*.parquet")) == 995
        clock.turn(40 * DAY)
        assert not ledger.erase_subjects(["user-8"]).problem
        assert not list(store.root.rglob("*.parquet"))


def test_columns_of_several_revisions_are_stored_like_their_records(site: Site) -> None:
    rows = [
        replace(one, revision=f"churn-{'ab'[at % 2]}", at=2**60 + 1, confidence=at % 3 or None)
        for at, one in enumerate(of_users(segments={"town": "Łódź"}, row_subject="o'neil"))
    ] + [answered(f"plain-{one}", row=3) for one in IDS]
    ledger, found = site.open(0.5), []
    for name in ("records", "columns"):
        for part in (rows[:1000], rows[1000:]):
            own = [replace(one, deployment=name, row=one.row + len(found)) for one in part]
            if name == "records":
                ledger.append_predictions(own)
            else:
                body = to_json(pack_columns(to_columns(own)))
                ledger.append([parse_body(RECORD_TYPES[0], COLUMNS, body).batch])
        ledger.flush_archive()
        stored = {one.request_id for one in ledger.read_predictions(name, 0).predictions}
        columns = "* EXCLUDE (deployment, row_index, predicted_at), epoch(predicted_at)"
        found.append((stored, site.select(columns, f"WHERE deployment = '{name}'")))

    assert found[0] == found[1]
    assert 800 < len(found[1][0]) < 1200
    assert ledger.erase_subjects(["user-7"]).counts["archived_predictions"] == 10


@sqlite_only
def test_the_blocks_of_a_model_server_are_sampled_as_whole_requests(site: Site) -> None:
    ledger = site.open(0.5)
    assert isinstance(ledger, SqliteLedger)
    head: dict[str, Any] = {
        "deployment": "churn",
        "revision": "churn-a",
        "mirrored": False,
        "at": 1,
    }
    ledger.append_blocks(
        [
            PredictionBlock(
                request_id=one, first_row=0, predictions=["1"] * 70, confidences=None, **head
            )
            for one in IDS[:10]
        ]
    )
    ledger.flush_archive()

    assert set(site.select("count_if(sampled)", "GROUP BY request_id")) == {(0,), (70,)}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({"ARCHIVE": "s3://key:hunter2@lake/a"}, "without keys"),
        ({"ARCHIVE": "s3://lake/a?secret_key=hunter2"}, "without keys"),
        ({"ARCHIVE": "gs://lake"}, "a directory or s3://"),
        ({"SAMPLE_RATE": "0.1"}, "requires SLUICE_LEDGER_ARCHIVE"),
        ({"ARCHIVE": "a", "SAMPLE_RATES": '{"churn": 0}'}, "greater than 0"),
    ],
)
def test_invalid_settings_are_refused_without_a_password(
    given: dict[str, str], expected: str
) -> None:
    values = {"DATABASE": "x", "TOKENS_FILE": "x", **given}

    with pytest.raises(SettingsError, match=expected) as raised:
        settings_of({f"SLUICE_LEDGER_{name}": value for name, value in values.items()})

    assert "hunter2" not in str(raised.value)


def test_a_file_changes_its_size_whenever_rows_are_erased(tmp_path: Path) -> None:
    """A restored copy is recognized by its size, although fewer rows can compress worse."""
    (tmp_path / "archive").mkdir()
    with ExitStack() as stack:
        site = Site(tmp_path, "", stack)
        ledger = site.open()
        ledger.append_predictions(of_users())
        ledger.flush_archive()
    (file,) = site.folder.glob("*/*.parquet")
    table = parquet.parse_file(file.read_bytes(), file.name)
    versions = [parquet.format_file(table.slice(erased)) for erased in range(200)]

    assert len(set(map(len, versions))) == len(versions)
    assert parquet.parse_file(versions[7], file.name) == table.slice(7)
