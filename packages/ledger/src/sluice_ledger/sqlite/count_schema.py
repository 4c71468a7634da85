"""The tables with the counts and pairs that gates query.

The tables of counts were added in version 7. They have the same columns as in PostgreSQL, whose
migrations describe them, but no daily partitions. A list of errors is a BLOB of little-endian
doubles.

The tables for segments and users were added in version 6, and stay empty unless predictions have
any. `tag` holds the segments of a row of `prediction`, and `seen`: the tick of the previous
prediction that its user got from the deployment, -1 for a new user, or 0 without a user. A user's
first prediction after some tick is the one whose `seen` is not after that tick. `visit` holds each
user's latest tick.

`block_tag` holds the same for a packed block, whose rows after the first have `seen` = `later`.
`segment_waiting` counts unlabelled pairs, by the tags of `revision`.

PostgreSQL's migration 13 describes the columns of the pair log and of the counts by true class.
"""

_TRIGGERS = (
    *("pair_answered", "pair_labelled", "completion_added", "answer_added", "label_added"),
    *("label_corrected", "label_dropped", "tag_added", "tag_paired", "tag_labelled"),
    *("prediction_meets_block", "label_meets_block", "event_meets_block"),
)
"""The triggers of earlier versions, whose work the aggregator now does."""
_DROP_TRIGGERS = "".join(f"DROP TRIGGER IF EXISTS {name};\n" for name in _TRIGGERS)

COUNT_TABLES = f"""{_DROP_TRIGGERS}
CREATE INDEX moment_first ON moment (first);

CREATE TABLE paired (
    sequence      INTEGER NOT NULL,
    deployment    TEXT NOT NULL,
    first         TEXT NOT NULL,
    second        TEXT NOT NULL,
    worse         INTEGER NOT NULL,
    same          INTEGER NOT NULL,
    better        INTEGER NOT NULL,
    both_wrong    INTEGER NOT NULL,
    first_errors  BLOB NOT NULL,
    second_errors BLOB NOT NULL
);
CREATE UNIQUE INDEX paired_since ON paired (deployment, first, second, sequence);

CREATE TABLE agreed (
    sequence   INTEGER NOT NULL,
    deployment TEXT NOT NULL,
    first      TEXT NOT NULL,
    second     TEXT NOT NULL,
    same       INTEGER NOT NULL,
    different  INTEGER NOT NULL,
    PRIMARY KEY (deployment, first, second, sequence)
) WITHOUT ROWID;

CREATE TABLE waiting (
    day        TEXT NOT NULL,
    deployment TEXT NOT NULL,
    first      TEXT NOT NULL,
    second     TEXT NOT NULL,
    pairs      INTEGER NOT NULL,
    PRIMARY KEY (deployment, first, second, day)
) WITHOUT ROWID;

CREATE TABLE arm (
    sequence   INTEGER NOT NULL,
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    total      INTEGER NOT NULL,
    wrong      INTEGER NOT NULL,
    PRIMARY KEY (deployment, revision, sequence)
) WITHOUT ROWID;

CREATE TABLE kpi (
    sequence   INTEGER NOT NULL,
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    name       TEXT NOT NULL,
    count      INTEGER NOT NULL,
    total      REAL NOT NULL,
    squares    REAL NOT NULL,
    PRIMARY KEY (deployment, revision, name, sequence)
) WITHOUT ROWID;

CREATE TABLE cohort (
    sequence   INTEGER NOT NULL,
    tick       INTEGER NOT NULL,
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    answers    INTEGER NOT NULL,
    seen       INTEGER NOT NULL,
    PRIMARY KEY (deployment, revision, tick, sequence)
) WITHOUT ROWID;

CREATE TABLE labelled (
    sequence   INTEGER NOT NULL,
    tick       INTEGER NOT NULL,
    known      INTEGER NOT NULL,
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    answers    INTEGER NOT NULL,
    wrong      INTEGER NOT NULL,
    errors     BLOB NOT NULL,
    seen       INTEGER NOT NULL
);
CREATE INDEX labelled_since ON labelled (deployment, revision, tick);

CREATE TABLE worth (
    sequence   INTEGER NOT NULL,
    number     INTEGER NOT NULL,
    tick       INTEGER NOT NULL,
    known      INTEGER NOT NULL,
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    name       TEXT NOT NULL,
    before     REAL NOT NULL,
    after      REAL NOT NULL,
    seen       INTEGER NOT NULL,
    PRIMARY KEY (deployment, revision, name, tick, sequence, number)
) WITHOUT ROWID;

CREATE TABLE segment_cohort (
    known      INTEGER NOT NULL,
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    tick       INTEGER NOT NULL,
    seen       INTEGER NOT NULL,
    key        TEXT NOT NULL,
    segment    TEXT NOT NULL,
    answers    INTEGER NOT NULL,
    labelled   INTEGER NOT NULL,
    wrong      INTEGER NOT NULL,
    errors     BLOB NOT NULL
);
CREATE INDEX segment_cohort_since ON segment_cohort (deployment, revision, tick);

CREATE TABLE segment_paired (
    sequence     INTEGER NOT NULL,
    deployment   TEXT NOT NULL,
    revision     TEXT NOT NULL,
    other        TEXT NOT NULL,
    key          TEXT NOT NULL,
    segment      TEXT NOT NULL,
    worse        INTEGER NOT NULL,
    same         INTEGER NOT NULL,
    better       INTEGER NOT NULL,
    both_wrong   INTEGER NOT NULL,
    other_errors BLOB NOT NULL,
    errors       BLOB NOT NULL
);
CREATE INDEX segment_paired_since ON segment_paired (deployment, revision, other, sequence);

ALTER TABLE segment_waiting RENAME TO segment_waiting_of_version_6;
CREATE TABLE segment_waiting (
    day        TEXT NOT NULL,
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    other      TEXT NOT NULL,
    key        TEXT NOT NULL,
    segment    TEXT NOT NULL,
    pairs      INTEGER NOT NULL,
    PRIMARY KEY (deployment, revision, other, key, segment, day)
) WITHOUT ROWID;
INSERT INTO segment_waiting SELECT '0001-01-01', * FROM segment_waiting_of_version_6;
DROP TABLE segment_waiting_of_version_6;

INSERT INTO waiting SELECT '0001-01-01', deployment, first, second, answered - labelled FROM pair;
DROP TABLE pair;

-- An older program would write records without counting them. It fails without this table's name.
ALTER TABLE present RENAME TO position;
"""  # noqa: S608 - built from constants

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
