"""Tables for segments and users, new in version 6. They stay empty unless predictions have any.

`tag` holds the segments of a row of `prediction`, and `seen`: the tick of the previous prediction
that its user got from the deployment, -1 for a new user, or 0 without a user. A user's first
prediction after some tick is the one whose `seen` is not after that tick. `visit` holds each user's
latest tick.

`block_tag` holds the same for a packed block, whose rows after the first have `seen` = `later`.
`segment_waiting` counts unlabelled pairs, by the tags of `revision`.
"""

TAG_TABLES = """
CREATE TABLE tag (
    sequence INTEGER PRIMARY KEY,
    seen     INTEGER NOT NULL,
    segments TEXT
);

CREATE TABLE block_tag (
    sequence INTEGER PRIMARY KEY,
    seen     INTEGER NOT NULL,
    later    INTEGER NOT NULL,
    segments TEXT
);

CREATE TABLE visit (
    subject    BLOB NOT NULL,
    deployment TEXT NOT NULL,
    tick       INTEGER NOT NULL,
    PRIMARY KEY (subject, deployment)
) WITHOUT ROWID;

CREATE TABLE segment_waiting (
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    other      TEXT NOT NULL,
    key        TEXT NOT NULL,
    segment    TEXT NOT NULL,
    pairs      INTEGER NOT NULL,
    PRIMARY KEY (deployment, revision, other, key, segment)
) WITHOUT ROWID;

DROP VIEW labelled_answer;
CREATE VIEW labelled_answer AS
SELECT completion.deployment, completion.revision, completion.sequence, request_id,
       row AS row_index, prediction, confidence, prediction.at, label,
       (SELECT segments FROM tag WHERE tag.sequence = completion.answer) AS segments
FROM completion CROSS JOIN prediction ON prediction.sequence = completion.answer
CROSS JOIN label USING (request_id, row);
"""
