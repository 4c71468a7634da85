"""The tables of `sluice_ledger.sql_served_rows`, added in version 9."""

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
