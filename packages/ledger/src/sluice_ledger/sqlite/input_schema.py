"""The tables of `sluice_ledger.input_index`, added in version 13."""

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
