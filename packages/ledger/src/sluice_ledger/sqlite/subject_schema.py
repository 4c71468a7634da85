"""The tables of `sluice_ledger.subject_index` and `sluice_ledger.subject_keys`."""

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
