"""The pair log and the counts by true class. PostgreSQL's migration 13 describes the columns."""

PAIR_LOG_TABLES = """
CREATE TABLE pair_log (
    sequence   INTEGER NOT NULL,
    deployment TEXT NOT NULL,
    first      TEXT NOT NULL,
    second     TEXT NOT NULL,
    earliest   INTEGER NOT NULL,
    known      INTEGER NOT NULL,
    size       INTEGER NOT NULL,
    entries    TEXT NOT NULL
);
CREATE INDEX pair_log_since ON pair_log (deployment, first, second, sequence, size);

CREATE TABLE labelled_class (
    known      INTEGER NOT NULL,
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    tick       INTEGER NOT NULL,
    seen       INTEGER NOT NULL,
    label      TEXT NOT NULL,
    answers    INTEGER NOT NULL,
    wrong      INTEGER NOT NULL
);
CREATE INDEX labelled_class_since ON labelled_class (deployment, revision, tick);

ALTER TABLE position ADD COLUMN log_start INTEGER NOT NULL DEFAULT 0;
UPDATE position SET log_start = last;

-- An older program would write records without logging them. It fails without this column's name.
ALTER TABLE moment RENAME COLUMN first TO earliest;
"""
