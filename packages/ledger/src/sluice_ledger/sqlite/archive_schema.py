"""The tables of `sluice_ledger.archive`, added in version 14."""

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
