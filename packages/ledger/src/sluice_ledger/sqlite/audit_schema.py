"""The tables of `sluice_ledger.audit.sql`, added in version 10."""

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
