"""The counts that gates query, added in version 7.

The tables have the same columns as in PostgreSQL, whose migrations describe them, but no daily
partitions. A list of errors is a BLOB of little-endian doubles.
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
