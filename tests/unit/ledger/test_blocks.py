"""Blocks are a faster way to the same tables."""

import random
import sqlite3
from contextlib import closing, suppress
from functools import partial

import pytest
from ledger_rows import answered
from sluice_ledger.blocks import PredictionBlock, expand_blocks
from sluice_ledger.errors import RefusedError, StoreError
from sluice_ledger.records import Label, Target
from sluice_ledger.shipper import Shipper
from sluice_ledger.spool import Spool
from sluice_ledger.sqlite import bulk_insert
from sluice_ledger.sqlite.store import SqliteLedger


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


def fill(path, seed, append):
    rng = random.Random(seed)
    with SqliteLedger(path, clock=lambda: 1000.0) as ledger:
        ledger.declare_targets([Target(deployment="churn", revision="a", classes=("0", "1"))])
        for _ in range(30):
            said = rng.choice(["0", "1", "maybe"])
            ledger.take_labels([Label(request_id=draw_id(rng), row=1, label=said, at=2.0)])
            with suppress(RefusedError):
                append(ledger, [draw_block(rng) for _ in range(rng.randrange(5))])


@pytest.mark.parametrize("seed", range(6))
def test_blocks_leave_the_ledger_as_their_rows_do(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(bulk_insert, "MIN_ROWS_WITHOUT_TRIGGERS", 2)
    fill(tmp_path / "blocks", seed, SqliteLedger.append_blocks)
    fill(tmp_path / "rows", seed, lambda to, blocks: to.append_predictions(expand_blocks(blocks)))
    assert dump(tmp_path / "blocks") == dump(tmp_path / "rows")


def test_a_bulk_insert_that_fills_the_disk_leaves_tables_and_triggers_as_they_were(tmp_path):
    with SqliteLedger(tmp_path / "db") as ledger:
        before = dump(tmp_path / "db")
        ledger._connection.execute("PRAGMA max_page_count = 80")
        with pytest.raises(StoreError, match="full"):
            ledger.append_blocks([block("large", 10_000)])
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
    assert sum('INTO "prediction"' in line for line in dump(tmp_path / "db")) == 5003


def test_bad_lines_and_rows_of_a_crashed_writer_hold_up_no_others(tmp_path):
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
