"""Random histories of a table of labels. Set `LABEL_HISTORIES` to run more of them."""

import os
import random
import sqlite3
from contextlib import closing

import pytest
from sluice.services.labels.incremental import readers, run, staging
from sluice_ledger.records import Target
from sluice_ledger.sqlite.store import SqliteLedger
from support.ledger.rows import answered, truth

REQUESTS, IMPORTS = 60, 4
CLASSES = ("0", "1", "2")


class History:
    """A table with a label and a watermark for each request, and the labels that should result."""

    def __init__(self, seed, ledger):
        self.random, self.ledger = random.Random(seed), ledger
        self.unused = list(range(REQUESTS))
        self.clock = 0
        self.rows, self.imported, self.expected = {}, {}, {}

    def pick(self, requests):
        return self.random.sample(sorted(requests), min(len(requests), self.random.randint(1, 4)))

    def write(self, request, mark):
        self.rows[request] = self.random.choice(CLASSES), mark

    def tick(self):
        self.clock += self.random.randint(0, 2)
        return self.clock

    def add(self, find_mark):
        for request in self.pick(self.unused):
            self.unused.remove(request)
            self.write(request, find_mark())

    def insert(self):
        self.add(self.tick)

    def backfill(self):
        self.add(lambda: self.random.choice([None, *range(self.clock + 1)]))

    def correct(self):
        for request in self.pick(self.rows):
            self.write(request, self.tick())

    def correct_behind_the_watermark(self):
        for request in self.pick(self.rows):
            mark = self.rows[request][1]
            raised = self.random.randint(mark or 0, self.clock)
            self.write(request, self.random.choice([mark, raised]))

    def delete(self):
        for request in self.pick(self.rows):
            del self.rows[request]

    def correct_in_the_ledger(self):
        for request in self.pick(self.expected):
            self.expected[request] = label = self.random.choice(CLASSES)
            self.ledger.take_labels([truth(f"r{request}", label, correction=True)])

    def advance(self, file):
        """Make some changes, and store the table."""
        changes = (
            *(self.insert, self.backfill, self.delete),
            *(self.correct, self.correct_behind_the_watermark, self.correct_in_the_ledger),
        )
        for change in self.random.choices(changes, k=self.random.randint(4, 9)):
            change()
        for request, row in self.rows.items() - self.imported.items():
            self.expected[request], self.imported[request] = row[0], row
        with closing(sqlite3.connect(file)) as database, database:
            database.execute("PRAGMA synchronous = OFF")
            database.execute("CREATE TABLE IF NOT EXISTS outcome (request_id, label, changed)")
            database.execute("DELETE FROM outcome")
            rows = [(f"r{request}", *row) for request, row in self.rows.items()]
            database.executemany("INSERT INTO outcome VALUES (?, ?, ?)", rows)


@pytest.mark.filterwarnings("ignore::sluice.SluiceWarning")
@pytest.mark.parametrize("seed", range(int(os.environ.get("LABEL_HISTORIES", "6"))))
def test_after_each_import_the_ledger_has_the_source_and_later_corrections(
    tmp_path, monkeypatch, seed
):
    monkeypatch.setattr(readers, "MAX_RANGES", 2 + seed % 3)
    monkeypatch.setattr(staging, "RECENT_ROWS", (3, 8, 1000)[seed // 3 % 3])
    file = tmp_path / "warehouse.db"
    source = run.parse_label_source({"path": str(file), "query": "outcome"}, None)
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        ledger.declare_targets([Target(deployment="churn", revision="churn-a", classes=CLASSES)])
        ledger.append_predictions(answered(f"r{n}", confidence=n / 100) for n in range(REQUESTS))
        history = History(seed, ledger)
        for _ in range(IMPORTS):
            history.advance(file)
            run.import_labels(ledger, run.LabelImport(source=source, watermark="changed"))
            found = ledger.read_labelled("churn", "churn-a", 0).answers
            assert {round(one.confidence * 100): one.label for one in found} == history.expected
