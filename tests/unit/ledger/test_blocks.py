"""Blocks give the same results as rows, but faster."""

import random
import sqlite3
from contextlib import closing, suppress
from functools import partial

import pytest
from sluice_ledger.blocks import PredictionBlock, expand_blocks
from sluice_ledger.errors import RefusedError, StoreError
from sluice_ledger.queries import CohortOutcomesQuery
from sluice_ledger.records import KpiDefinition, KpiEvent, Score, ScoreBins, Target
from sluice_ledger.shipper import Shipper
from sluice_ledger.spool import Spool
from sluice_ledger.sqlite import predictions, snapshot
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.ticks import to_tick
from support.ledger.outcomes import (
    arm_outcomes,
    binned_scores,
    cohort_errors,
    kpi_outcomes,
    paired_outcomes,
    paired_predictions,
    predicted_classes,
    score_deciles,
    worth_outcomes,
)
from support.ledger.rows import answered, truth
from support.messages import raises


def block(request_id, rows=3, **changes):
    fields = {"deployment": "churn", "revision": "a", "first_row": 0, "mirrored": False, "at": 1.5}
    values = {"predictions": ["1"] * rows, "confidences": [0.1 + 0.2] * rows}
    return PredictionBlock(request_id=request_id, **fields | values | changes)


def dump(path):
    with closing(sqlite3.connect(path)) as connection:
        return sorted(connection.iterdump())


def draw_id(rng):
    return f'"注\\😀{rng.randrange(25)}'


def draw_block(rng):
    rows = rng.randint(1, 4)
    return block(
        draw_id(rng),
        first_row=rng.choice([0, 0, 2, 4]),
        revision=rng.choice("ab"),
        predictions=rng.choices(["0", "1", "\x00"], [50, 50, 1], k=rows),
        confidences=rng.choice([None, rng.choices([rng.random(), float("nan")], [50, 1], k=rows)]),
        mirrored=rng.random() < 0.3,
    )


def ask_everything(ledger, cursor, tick):
    answers = [ledger.conflicts(), ledger.last_arrival()]
    for revision in "ab":
        due = CohortOutcomesQuery(
            deployment="churn", revision=revision, maturity_seconds=20, cursor=tick
        )
        answers += [
            arm_outcomes(ledger, "churn", revision, cursor),
            kpi_outcomes(ledger, "churn", revision, "purchase", cursor),
            predicted_classes(ledger, "churn", revision, cursor),
            ledger.query(due),
            cohort_errors(ledger, due),
            worth_outcomes(ledger, due, KpiDefinition(name="purchase", lowest=0.5, highest=9)),
            ledger.read_labelled("churn", revision, cursor),
        ]
        for score in Score:
            bins = ScoreBins(score=score, edges=(0.3, 0.6))
            answers += [
                score_deciles(ledger, "churn", revision, score),
                binned_scores(ledger, "churn", revision, bins, cursor),
            ]
    pair = ("churn", "a", "b", cursor)
    return [*answers, paired_outcomes(ledger, *pair), paired_predictions(ledger, *pair)]


def fill(path, seed, append):
    """The ledger's query results after each of several rounds of labels, events and predictions."""
    rng, now, said = random.Random(seed), [1000.0], []
    with SqliteLedger(path, clock=lambda: now[0]) as ledger:
        ledger.declare_targets([Target(deployment="churn", revision="a", classes=("0", "1"))])
        for number in range(30):
            cursor, now[0] = ledger.last_arrival(), now[0] + 10
            label = rng.choice(["0", "1", "maybe"])
            said.append(ledger.take_labels([truth(draw_id(rng), label, row=rng.randrange(6))]))
            event = {"event_id": f"e{number}", "name": "purchase", "value": 2.0, "at": 2.0}
            said.append(ledger.take_events([KpiEvent(request_id=draw_id(rng), row=2, **event)]))
            with suppress(RefusedError):
                said.append(append(ledger, [draw_block(rng) for _ in range(rng.randrange(5))]))
            said += [ask_everything(ledger, 0, 0), ask_everything(ledger, cursor, to_tick(1100))]
    return said


def append_rows(ledger, blocks):
    return ledger.append_predictions(expand_blocks(blocks))


def select(path, query):
    with closing(sqlite3.connect(path)) as connection:
        return connection.execute(query).fetchall()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_small_blocks_leave_the_ledger_as_their_rows_do(tmp_path, seed):
    fill(tmp_path / "blocks", seed, SqliteLedger.append_blocks)
    fill(tmp_path / "rows", seed, append_rows)
    assert dump(tmp_path / "blocks") == dump(tmp_path / "rows")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_packed_predictions_count_like_rows_in_every_query(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(predictions, "MIN_PACKED_ROWS", 2)
    monkeypatch.setattr(predictions, "BLOCK_ROWS", 3)
    monkeypatch.setattr(snapshot, "MAX_SCORES", 12)
    packed, plain = tmp_path / "blocks", tmp_path / "rows"
    assert fill(packed, seed, SqliteLedger.append_blocks) == fill(plain, seed, append_rows)
    assert select(packed, "SELECT * FROM block"), "some are still packed"
    every = "SELECT sequence, request_id, row, revision, prediction, ROUND(confidence, 9), mirrored"
    assert sorted(select(packed, f"{every} FROM every_prediction")) == select(
        plain, f"{every} FROM prediction ORDER BY sequence"
    )


@pytest.mark.parametrize(
    "where",
    ["prediction = 1", "prediction = '1'", "row = '3'", "confidence < '0.1'", "sequence = '2'"],
)
def test_a_filter_of_the_view_finds_packed_rows_as_it_finds_others(tmp_path, where):
    for name, append in (("packed", SqliteLedger.append_blocks), ("plain", append_rows)):
        with SqliteLedger(tmp_path / name) as ledger:
            append(ledger, [block("r", 100)])
    assert select(tmp_path / "packed", "SELECT * FROM block")
    assert select(
        tmp_path / "packed", f"SELECT COUNT(*) FROM every_prediction WHERE {where}"
    ) == select(tmp_path / "plain", f"SELECT COUNT(*) FROM prediction WHERE {where}")


@pytest.mark.parametrize("row", [0, 255, 256, 999])
def test_a_label_unpacks_only_the_block_of_its_row_without_loss(tmp_path, row):
    confidences = [random.Random(one).random() for one in range(1000)]
    with SqliteLedger(tmp_path / "db") as ledger:
        ledger.append_blocks([block("large", 1000, confidences=confidences)])
        assert ledger.take_labels([truth("large", "0", row=row)]).unanswered == 0
        assert arm_outcomes(ledger, "churn", "a", 0).wrong == 1
    first = row - row % 256
    unpacked = select(tmp_path / "db", "SELECT row, confidence FROM prediction ORDER BY row")
    assert unpacked == list(enumerate(confidences))[first : first + 256]


def test_a_segment_that_is_shipped_twice_counts_once(tmp_path):
    with SqliteLedger(tmp_path / "db") as ledger:
        assert [ledger.append_blocks([block("large", 5000)]) for _ in range(2)] == [5000, 0]
        assert predicted_classes(ledger, "churn", "a", 0).counts == (("1", 5000),)


@pytest.mark.parametrize("sizes", [[50] * 200, [20_000]], ids=["rows", "packed"])
def test_a_bulk_insert_that_fills_the_disk_leaves_the_tables_as_they_were(tmp_path, sizes):
    with SqliteLedger(tmp_path / "db") as ledger:
        before = dump(tmp_path / "db")
        ledger._connection.execute("PRAGMA max_page_count = 80")
        with raises(StoreError, "DatabaseFailed", "disk is full", mask=[r"\d{5,}"]):
            ledger.append_blocks([block(f"r{at}", rows) for at, rows in enumerate(sizes)])
    assert dump(tmp_path / "db") == before


def test_a_spool_with_both_kinds_of_segments_is_read_and_shipped_whole(tmp_path):
    spool, blocks = Spool(tmp_path / "spool"), [block("one", 1), block("many", 5001)]
    spool.write([answered("old")])
    assert spool.write_blocks(blocks) == 5002
    spool.seal()
    old, new = spool.segments()
    assert list(old.parent.glob("*.jsonl")) == [old], "what an earlier version ships"
    assert spool.read(new).predictions == tuple(expand_blocks(blocks))
    shipper = Shipper(spool, partial(SqliteLedger, tmp_path / "db"))
    shipper.start()
    assert shipper.stop(timeout=60)
    assert (shipper.state.shipped, spool.segments()) == (5003, ())
    assert select(tmp_path / "db", "SELECT COUNT(*) FROM every_prediction") == [(5003,)]


def test_bad_lines_and_rows_of_a_crashed_writer_block_no_others(tmp_path):
    spool = Spool(tmp_path / "spool")
    spool.write_blocks([block("a", confidences=[0.5, float("nan"), 0.5])])
    spool.seal()
    (segment,) = spool.segments()
    line = segment.read_bytes()
    segment.write_bytes(line.replace(b"NaN,", b"") + line + line[:20])
    segment.rename(f"{segment}.open")
    shipper = Shipper(spool, partial(SqliteLedger, tmp_path / "db"))
    shipper.start()
    assert shipper.stop(timeout=60)
    assert (shipper.state.shipped, shipper.state.damaged, shipper.state.torn) == (2, 2, 1)
