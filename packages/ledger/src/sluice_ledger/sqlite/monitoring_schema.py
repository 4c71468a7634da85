"""The monitoring tables of the SQLite ledger, added in version 4.

`completion` lists served predictions that have a label, under the sequence number of whichever
arrived last.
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
