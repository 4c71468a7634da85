"""The tables of the SQLite ledger, and its schema version.

One counter numbers every prediction and label inside its write transaction. SQLite allows one
writer at a time, so the numbers are in commit order: a reader that has seen number n has seen all
earlier ones. This makes cursors exact.

Time is measured in ticks (`ticks.py`). `position` holds the tick of the last write, and `moment`
holds the first number of each tick, so a row's number determines its arrival tick.

`target` holds the classes that a revision can predict. `correction` holds the values that labels
had before they were corrected in a file before version 7.

A new file gets the tables of version 6 and then those of later versions, like a migrated one.
"""

from sluice_ledger.sqlite.archive_schema import ARCHIVE_TABLES
from sluice_ledger.sqlite.audit_schema import AUDIT_TABLES
from sluice_ledger.sqlite.block_schema import BLOCK_TABLES
from sluice_ledger.sqlite.count_schema import COUNT_TABLES
from sluice_ledger.sqlite.input_schema import INPUT_TABLES
from sluice_ledger.sqlite.monitoring_schema import MONITORING_TABLES
from sluice_ledger.sqlite.namespace_schema import NAMESPACE_TABLES
from sluice_ledger.sqlite.pair_log_schema import PAIR_LOG_TABLES
from sluice_ledger.sqlite.scope_schema import SCOPE_TABLES
from sluice_ledger.sqlite.served_schema import SERVED_TABLES
from sluice_ledger.sqlite.subject_schema import SUBJECT_TABLES
from sluice_ledger.sqlite.tag_schema import TAG_TABLES

VERSION = 15
COUNTS_VERSION = 7
"""The first version that counts on write."""

_NEW_IN_VERSION_3 = """CREATE TABLE target (
    sequence   INTEGER PRIMARY KEY,
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    classes    TEXT NOT NULL,
    are_texts  INTEGER NOT NULL
);
CREATE UNIQUE INDEX target_key ON target (deployment, revision);

CREATE TABLE correction (
    sequence   INTEGER PRIMARY KEY,
    request_id TEXT NOT NULL,
    row        INTEGER NOT NULL,
    before     TEXT NOT NULL
);
CREATE INDEX correction_key ON correction (request_id, row, sequence);
"""

_COUNTED = """
CREATE TABLE present (last INTEGER NOT NULL, tick INTEGER NOT NULL);
INSERT INTO present VALUES (0, 0);

CREATE TABLE moment (
    tick  INTEGER PRIMARY KEY,
    first INTEGER NOT NULL
);

CREATE TABLE prediction (
    sequence   INTEGER PRIMARY KEY,
    request_id TEXT NOT NULL,
    row        INTEGER NOT NULL,
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    prediction TEXT NOT NULL,
    confidence REAL,
    mirrored   INTEGER NOT NULL,
    at         REAL NOT NULL
);
CREATE UNIQUE INDEX prediction_key ON prediction (request_id, row, revision);
CREATE INDEX prediction_arrival ON prediction (deployment, revision, sequence);

CREATE TABLE label (
    sequence   INTEGER PRIMARY KEY,
    request_id TEXT NOT NULL,
    row        INTEGER NOT NULL,
    label      TEXT NOT NULL,
    at         REAL NOT NULL
);
CREATE UNIQUE INDEX label_key ON label (request_id, row);

CREATE TABLE event (
    sequence   INTEGER PRIMARY KEY,
    event_id   TEXT NOT NULL,
    request_id TEXT NOT NULL,
    row        INTEGER NOT NULL,
    name       TEXT NOT NULL,
    value      REAL NOT NULL,
    at         REAL NOT NULL
);
CREATE UNIQUE INDEX event_key ON event (event_id);
CREATE INDEX event_about ON event (request_id, row, name);

CREATE TABLE conflict (
    kind       TEXT NOT NULL CHECK (kind IN ('prediction', 'label', 'event')),
    request_id TEXT NOT NULL,
    row        INTEGER NOT NULL,
    witness    TEXT NOT NULL,
    kept       TEXT NOT NULL,
    refused    TEXT NOT NULL,
    at         REAL NOT NULL,
    PRIMARY KEY (kind, request_id, row, witness, refused)
) WITHOUT ROWID;

CREATE TABLE pair (
    deployment TEXT NOT NULL,
    first      TEXT NOT NULL,
    second     TEXT NOT NULL,
    answered   INTEGER NOT NULL,
    labelled   INTEGER NOT NULL,
    PRIMARY KEY (deployment, first, second)
) WITHOUT ROWID;
"""

TABLES = (
    f"{_COUNTED}{_NEW_IN_VERSION_3}{MONITORING_TABLES}{BLOCK_TABLES}{TAG_TABLES}{COUNT_TABLES}"
    f"{NAMESPACE_TABLES}{SERVED_TABLES}{AUDIT_TABLES}{SUBJECT_TABLES}{PAIR_LOG_TABLES}"
    f"{INPUT_TABLES}{ARCHIVE_TABLES}{SCOPE_TABLES}"
)

TO_VERSION_2 = """
CREATE TABLE present (last INTEGER NOT NULL, tick INTEGER NOT NULL);
CREATE TABLE moment (
    tick  INTEGER PRIMARY KEY,
    first INTEGER NOT NULL
);
INSERT INTO moment
SELECT tick, MIN(sequence) FROM (
    SELECT sequence,
           MAX(CAST(MAX(MIN(at, :now), 0) / :seconds AS INTEGER)) OVER (ORDER BY sequence) AS tick
    FROM (SELECT sequence, at FROM prediction UNION ALL SELECT sequence, at FROM label)
) GROUP BY tick;
INSERT INTO present SELECT last, COALESCE((SELECT MAX(tick) FROM moment), 0) FROM arrival;
DROP TABLE arrival;
CREATE TABLE event (
    sequence   INTEGER PRIMARY KEY,
    event_id   TEXT NOT NULL,
    request_id TEXT NOT NULL,
    row        INTEGER NOT NULL,
    name       TEXT NOT NULL,
    value      REAL NOT NULL,
    at         REAL NOT NULL
);
CREATE UNIQUE INDEX event_key ON event (event_id);
CREATE INDEX event_about ON event (request_id, row, name);
ALTER TABLE conflict RENAME TO conflict_of_version_1;
CREATE TABLE conflict (
    kind       TEXT NOT NULL CHECK (kind IN ('prediction', 'label', 'event')),
    request_id TEXT NOT NULL,
    row        INTEGER NOT NULL,
    witness    TEXT NOT NULL,
    kept       TEXT NOT NULL,
    refused    TEXT NOT NULL,
    at         REAL NOT NULL,
    PRIMARY KEY (kind, request_id, row, witness, refused)
) WITHOUT ROWID;
INSERT INTO conflict SELECT * FROM conflict_of_version_1;
DROP TABLE conflict_of_version_1;
"""

TO_VERSION_3 = _NEW_IN_VERSION_3
TO_VERSION_4 = MONITORING_TABLES
TO_VERSION_5 = BLOCK_TABLES
TO_VERSION_6 = TAG_TABLES
TO_VERSION_7 = COUNT_TABLES
TO_VERSION_8 = NAMESPACE_TABLES
TO_VERSION_9 = SERVED_TABLES
TO_VERSION_10 = AUDIT_TABLES
TO_VERSION_11 = SUBJECT_TABLES
TO_VERSION_12 = PAIR_LOG_TABLES
TO_VERSION_13 = INPUT_TABLES
TO_VERSION_14 = ARCHIVE_TABLES
TO_VERSION_15 = SCOPE_TABLES
