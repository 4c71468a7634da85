"""The tables of the SQLite ledger, and its schema version.

One counter numbers every prediction and label inside its write transaction. SQLite allows one
writer at a time, so the numbers are in commit order: a reader that has seen number n has seen all
earlier ones. This makes cursors exact.

Time is measured in ticks (`ticks.py`). `position` holds the tick of the last write, and `moment`
holds the first number of each tick, so a row's number determines its arrival tick.

`target` holds the classes that a revision can predict. `correction` holds the values that labels
had before they were corrected in a file before version 7.

A new file gets the tables of version 6 and then those of later versions, like a migrated one.

Version 5 added the table for the predictions of large requests (`predictions.py`). Version 8 added
the tables of `sluice_ledger.namespaces`, which match those in PostgreSQL, version 10 those of
`sluice_ledger.audit.sql`, and version 14 those of `sluice_ledger.archive`. Version 15 added the
columns of `sluice_ledger.scopes`, and earlier records are shared. The subject tables belong to
`sluice_ledger.subject_index` and `sluice_ledger.subject_keys`.
"""

from sluice_ledger.sqlite.count_schema import COUNT_TABLES, PAIR_LOG_TABLES, TAG_TABLES
from sluice_ledger.sqlite.monitoring_schema import INPUT_TABLES, MONITORING_TABLES, SERVED_TABLES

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

BLOCK_ROWS = 256
"""Maximum rows per block, and so per unpacking. This is part of the format: lookups rely on it."""

BLOCK_TABLES = """
CREATE TABLE block (
    sequence    INTEGER PRIMARY KEY,
    request_id  TEXT NOT NULL,
    first_row   INTEGER NOT NULL,
    size        INTEGER NOT NULL,
    deployment  TEXT NOT NULL,
    revision    TEXT NOT NULL,
    mirrored    INTEGER NOT NULL,
    at          REAL NOT NULL,
    predictions TEXT NOT NULL,
    confidences TEXT
);
CREATE UNIQUE INDEX block_key ON block (request_id, first_row);
CREATE INDEX block_arrival ON block (deployment, revision, sequence);

CREATE VIEW every_prediction AS
SELECT * FROM prediction
UNION ALL
SELECT CAST(sequence + key AS INTEGER), request_id, CAST(first_row + key AS INTEGER), deployment,
       revision, CAST(value AS TEXT), CAST(json_extract(confidences, '$[' || key || ']') AS REAL),
       mirrored, at
FROM block, json_each(predictions);
"""

NAMESPACE_TABLES = """
CREATE TABLE namespace (name TEXT PRIMARY KEY) WITHOUT ROWID;

CREATE TABLE deployment_owner (
    deployment TEXT PRIMARY KEY,
    namespace  TEXT NOT NULL
) WITHOUT ROWID;

CREATE TABLE claim (
    day       TEXT NOT NULL,
    digest    TEXT NOT NULL,
    namespace TEXT NOT NULL,
    qualified INTEGER NOT NULL,
    PRIMARY KEY (digest, namespace)
) WITHOUT ROWID;

INSERT INTO deployment_owner
SELECT deployment, name FROM document WHERE kind = 'state' ORDER BY written DESC
ON CONFLICT DO NOTHING;
INSERT INTO namespace SELECT DISTINCT namespace FROM deployment_owner;
"""

SCOPE_TABLES = """
ALTER TABLE label ADD COLUMN deployment TEXT NOT NULL DEFAULT '*';
ALTER TABLE event ADD COLUMN deployment TEXT NOT NULL DEFAULT '*';
DROP INDEX label_key;
CREATE UNIQUE INDEX label_key ON label (request_id, row, deployment);

DROP VIEW labelled_answer;
CREATE VIEW labelled_answer AS
SELECT completion.deployment, completion.revision, completion.sequence, request_id,
       row AS row_index, prediction, confidence, prediction.at, label,
       (SELECT segments FROM tag WHERE tag.sequence = completion.answer) AS segments
FROM completion CROSS JOIN prediction ON prediction.sequence = completion.answer
CROSS JOIN label USING (request_id, row)
WHERE label.deployment = (
    SELECT MAX(own.deployment) FROM label AS own
    WHERE own.request_id = prediction.request_id AND own.row = prediction.row
      AND own.deployment IN (completion.deployment, '*')
);
"""

SUBJECT_TABLES = """
CREATE TABLE subject (
    subject    BLOB NOT NULL,
    request_id TEXT NOT NULL,
    PRIMARY KEY (request_id, subject)
) WITHOUT ROWID;
CREATE INDEX subject_digest ON subject (subject);

CREATE TABLE row_subject (
    subject    BLOB NOT NULL,
    request_id TEXT NOT NULL,
    row_index  INTEGER NOT NULL,
    PRIMARY KEY (request_id, row_index, subject)
) WITHOUT ROWID;
CREATE INDEX row_subject_digest ON row_subject (subject);

CREATE TABLE erased (
    request   BLOB NOT NULL,
    day       TEXT NOT NULL,
    row_index INTEGER NOT NULL,
    PRIMARY KEY (request, row_index)
) WITHOUT ROWID;

CREATE TABLE erased_subject (
    subject     BLOB PRIMARY KEY,
    fingerprint TEXT NOT NULL
) WITHOUT ROWID;

CREATE TABLE subject_entity (name TEXT PRIMARY KEY) WITHOUT ROWID;

CREATE TABLE subject_key (
    day         TEXT NOT NULL,
    number      INTEGER NOT NULL,
    fingerprint TEXT PRIMARY KEY,
    key_hex     TEXT
) WITHOUT ROWID;
INSERT INTO subject_key SELECT '9999-12-31', 0, 'unkeyed', NULL WHERE EXISTS (SELECT 1 FROM visit);
"""

AUDIT_TABLES = """
CREATE TABLE audit_head (size INTEGER NOT NULL, subtrees TEXT NOT NULL);
INSERT INTO audit_head VALUES (0, '');

CREATE TABLE audit_entry (
    sequence   INTEGER PRIMARY KEY,
    id         TEXT NOT NULL,
    kind       TEXT NOT NULL,
    time       INTEGER NOT NULL,
    arrived    INTEGER NOT NULL,
    namespace  TEXT NOT NULL,
    deployment TEXT NOT NULL,
    digest     TEXT NOT NULL,
    writer     TEXT NOT NULL,
    commitment TEXT NOT NULL,
    leaf       TEXT NOT NULL
);
CREATE UNIQUE INDEX audit_key ON audit_entry (id, kind, namespace);
CREATE INDEX audit_kind ON audit_entry (kind, sequence);
CREATE INDEX audit_deployment ON audit_entry (deployment, sequence);
CREATE INDEX audit_digest ON audit_entry (digest, sequence);

CREATE TABLE audit_body (
    sequence INTEGER PRIMARY KEY,
    salt     TEXT NOT NULL,
    body     TEXT NOT NULL
);

CREATE TABLE audit_checkpoint (
    size INTEGER PRIMARY KEY,
    note TEXT NOT NULL
);
"""

ARCHIVE_TABLES = """
CREATE TABLE archive_block (
    sequence   INTEGER PRIMARY KEY,
    digest     BLOB NOT NULL UNIQUE,
    namespace  TEXT NOT NULL,
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    arrived    REAL NOT NULL,
    row_count  INTEGER NOT NULL,
    sampled    INTEGER NOT NULL,
    served     INTEGER NOT NULL,
    body       BLOB
);
CREATE INDEX archive_block_waiting ON archive_block (sequence) WHERE body IS NOT NULL;
CREATE INDEX archive_block_served ON archive_block (deployment, revision, arrived) WHERE served > 0;

CREATE TABLE archive_file (
    sequence   INTEGER PRIMARY KEY,
    name       TEXT NOT NULL UNIQUE,
    namespace  TEXT NOT NULL,
    deployment TEXT NOT NULL,
    row_count  INTEGER NOT NULL,
    sampled    INTEGER NOT NULL,
    size       INTEGER NOT NULL,
    is_dirty   INTEGER NOT NULL DEFAULT false
);
CREATE INDEX archive_file_order ON archive_file (deployment, name);

CREATE TABLE archive_key (
    bucket INTEGER NOT NULL,
    file   INTEGER NOT NULL,
    hashes BLOB NOT NULL,
    PRIMARY KEY (bucket, file)
);

CREATE TABLE archive_erasure (
    sequence   INTEGER PRIMARY KEY,
    hash       INTEGER NOT NULL
);

CREATE TABLE archive_problem (message TEXT PRIMARY KEY);

CREATE TABLE unsampled (
    sequence   INTEGER PRIMARY KEY,
    request_id TEXT NOT NULL,
    row_index  INTEGER NOT NULL DEFAULT -1,
    arrived    REAL NOT NULL,
    subject    BLOB
);
CREATE INDEX unsampled_request ON unsampled (request_id);
CREATE INDEX unsampled_subject ON unsampled (subject) WHERE subject IS NOT NULL;

CREATE TABLE held_outcome (
    sequence   INTEGER PRIMARY KEY,
    request_id TEXT NOT NULL,
    row_index  INTEGER NOT NULL,
    namespace  TEXT NOT NULL,
    arrived    REAL NOT NULL,
    body       TEXT NOT NULL
);
CREATE INDEX held_outcome_request ON held_outcome (request_id);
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
