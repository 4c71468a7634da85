"""The table for the predictions of large requests, added in version 5. See `predictions.py`."""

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
