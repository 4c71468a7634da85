"""The tables that the monitor reads.

The monitoring tables were added in version 4. `completion` lists served predictions that have a
label, under the sequence number of whichever arrived last.

The tables of `sluice_ledger.sql_served_rows` were added in version 9, and those of
`sluice_ledger.input_index` in version 13.
"""

MONITORING_TABLES = """
ALTER TABLE label ADD COLUMN labelled_by TEXT NOT NULL DEFAULT '';

CREATE TABLE activity (
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    kind       TEXT NOT NULL CHECK (kind IN ('summary', 'label')),
    last       INTEGER NOT NULL,
    arrived    REAL,
    PRIMARY KEY (deployment, revision, kind)
) WITHOUT ROWID;

CREATE TABLE summary (
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    sequence   INTEGER NOT NULL,
    summary_id TEXT NOT NULL,
    arrived    REAL NOT NULL,
    size       INTEGER NOT NULL,
    body       TEXT NOT NULL,
    PRIMARY KEY (deployment, revision, sequence)
);
CREATE UNIQUE INDEX summary_key ON summary (summary_id, deployment, revision);
CREATE INDEX summary_age ON summary (arrived);

CREATE TABLE document (
    kind       TEXT NOT NULL,
    deployment TEXT NOT NULL,
    name       TEXT NOT NULL,
    version    INTEGER NOT NULL,
    written    REAL NOT NULL,
    body       TEXT NOT NULL,
    PRIMARY KEY (kind, deployment, name)
);
CREATE INDEX document_age ON document (written);

CREATE TABLE review (
    sequence    INTEGER PRIMARY KEY,
    request_id  TEXT NOT NULL,
    row_index   INTEGER NOT NULL,
    deployment  TEXT NOT NULL,
    revision    TEXT NOT NULL,
    prediction  TEXT NOT NULL,
    confidence  REAL,
    reason      TEXT NOT NULL,
    at          REAL NOT NULL,
    label       TEXT,
    labelled_by TEXT NOT NULL,
    size        INTEGER NOT NULL,
    inputs      TEXT
);
CREATE UNIQUE INDEX review_key ON review (request_id, row_index, deployment);
CREATE INDEX review_waiting ON review (deployment, reason, sequence)
WHERE inputs IS NOT NULL AND label IS NULL;
CREATE INDEX review_labelled ON review (deployment, sequence)
WHERE inputs IS NOT NULL AND label IS NOT NULL;

CREATE TABLE completion (
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    sequence   INTEGER NOT NULL,
    answer     INTEGER NOT NULL,
    PRIMARY KEY (deployment, revision, sequence)
) WITHOUT ROWID;

CREATE VIEW labelled_answer AS
SELECT completion.deployment, completion.revision, completion.sequence, request_id,
       row AS row_index, prediction, confidence, prediction.at, label
FROM completion CROSS JOIN prediction ON prediction.sequence = completion.answer
CROSS JOIN label USING (request_id, row);

INSERT INTO completion
SELECT deployment, revision, MAX(label.sequence, prediction.sequence), prediction.sequence
FROM label CROSS JOIN prediction USING (request_id, row) WHERE NOT mirrored;
INSERT INTO activity
SELECT deployment, revision, 'label', MAX(sequence), NULL FROM completion GROUP BY 1, 2;
"""

SERVED_TABLES = """
CREATE TABLE served_log (
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    last       INTEGER NOT NULL,
    checked    INTEGER NOT NULL,
    PRIMARY KEY (deployment, revision)
) WITHOUT ROWID;

CREATE TABLE served_row (
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    sequence   INTEGER NOT NULL,
    request_id TEXT NOT NULL,
    row_index  INTEGER NOT NULL,
    arrived    REAL NOT NULL,
    size       INTEGER NOT NULL,
    body       TEXT,
    entities   TEXT,
    checked    INTEGER,
    verdict    TEXT,
    culprit    TEXT,
    PRIMARY KEY (deployment, revision, sequence)
);
CREATE UNIQUE INDEX served_key ON served_row (request_id, row_index, deployment, revision);
CREATE INDEX served_checked ON served_row (deployment, revision, checked, sequence);
CREATE INDEX served_culprit ON served_row (culprit, checked) WHERE culprit IS NOT NULL;
CREATE INDEX served_age ON served_row (arrived);
"""

INPUT_TABLES = """
CREATE TABLE recording (
    deployment  TEXT PRIMARY KEY,
    sample_rate REAL NOT NULL,
    max_bytes   INTEGER NOT NULL,
    retention   REAL NOT NULL,
    row_count   INTEGER NOT NULL DEFAULT 0,
    labelled    INTEGER NOT NULL DEFAULT 0,
    size        INTEGER NOT NULL DEFAULT 0,
    evicted     INTEGER NOT NULL DEFAULT 0,
    dropped     INTEGER NOT NULL DEFAULT 0,
    problem     TEXT NOT NULL DEFAULT '',
    problem_at  REAL
);

CREATE TABLE input_block (
    sequence   INTEGER PRIMARY KEY AUTOINCREMENT,
    deployment TEXT NOT NULL,
    arrived    REAL NOT NULL,
    at         REAL NOT NULL,
    size       INTEGER NOT NULL,
    row_count  INTEGER NOT NULL,
    head       TEXT NOT NULL,
    subjects   TEXT,
    requests   TEXT NOT NULL,
    body       TEXT NOT NULL
);
CREATE INDEX input_block_order ON input_block (deployment, sequence);

CREATE TABLE input_request (
    request_id TEXT NOT NULL,
    block      INTEGER NOT NULL,
    deployment TEXT NOT NULL,
    row_list   TEXT NOT NULL,
    PRIMARY KEY (request_id, block)
) WITHOUT ROWID;

CREATE TABLE input_label (
    block       INTEGER NOT NULL,
    request_id  TEXT NOT NULL,
    row_index   INTEGER NOT NULL,
    label       TEXT NOT NULL,
    labelled_by TEXT NOT NULL,
    PRIMARY KEY (block, request_id, row_index)
) WITHOUT ROWID;

CREATE TABLE input_subject (
    block      INTEGER NOT NULL,
    subject    BLOB NOT NULL,
    request_id TEXT NOT NULL,
    PRIMARY KEY (block, request_id, subject)
) WITHOUT ROWID;
CREATE INDEX input_subject_key ON input_subject (subject);
"""
