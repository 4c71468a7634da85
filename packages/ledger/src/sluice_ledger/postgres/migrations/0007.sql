-- Gate queries wait for this transaction, so no statement may read or rewrite existing rows.

-- Every writer first reads this column. A running program of version 6 would label and erase
-- without updating the tables below. After the rename it still serves gates but fails to write, so
-- its clients keep their records until a program of this version accepts them.
ALTER TABLE arrival RENAME COLUMN today TO current_day;

-- `seen` is the tick of the previous prediction that the same user got from the deployment, -1 for a
-- new user, or 0 without a user. A user's first prediction after some tick is the one whose `seen`
-- is not after that tick.
ALTER TABLE prediction ADD COLUMN seen bigint NOT NULL DEFAULT 0, ADD COLUMN segments text;
ALTER TABLE labelled_answer ADD COLUMN segments text;
ALTER TABLE worth    ADD COLUMN seen bigint NOT NULL DEFAULT 0;
ALTER TABLE cohort   ADD COLUMN seen bigint NOT NULL DEFAULT 0;
ALTER TABLE labelled ADD COLUMN seen bigint NOT NULL DEFAULT 0;

-- The tick of each user's latest prediction.
CREATE TABLE visit (
    day        date   NOT NULL,
    subject    bytea  NOT NULL,
    deployment text   COLLATE "C" NOT NULL,
    tick       bigint NOT NULL,
    PRIMARY KEY (subject, deployment)
);
CREATE INDEX visit_age ON visit (day);

-- `cohort` and `labelled` by segment.
CREATE TABLE segment_cohort (
    day        date   NOT NULL,
    known      bigint NOT NULL,
    deployment text   COLLATE "C" NOT NULL,
    revision   text   COLLATE "C" NOT NULL,
    tick       bigint NOT NULL,
    seen       bigint NOT NULL,
    key        text   COLLATE "C" NOT NULL,
    segment    text   COLLATE "C" NOT NULL,
    answers    bigint NOT NULL,
    labelled   bigint NOT NULL,
    wrong      bigint NOT NULL,
    errors     double precision[] NOT NULL
) PARTITION BY RANGE (day);
CREATE INDEX segment_cohort_since ON segment_cohort (deployment, revision, tick);

-- `paired` by the tags of `revision`. `worse` counts the pairs in which only that one was wrong.
CREATE TABLE segment_paired (
    day          date   NOT NULL,
    sequence     bigint NOT NULL,
    deployment   text   COLLATE "C" NOT NULL,
    revision     text   COLLATE "C" NOT NULL,
    other        text   COLLATE "C" NOT NULL,
    key          text   COLLATE "C" NOT NULL,
    segment      text   COLLATE "C" NOT NULL,
    worse        bigint NOT NULL,
    same         bigint NOT NULL,
    better       bigint NOT NULL,
    both_wrong   bigint NOT NULL,
    other_errors double precision[] NOT NULL,
    errors       double precision[] NOT NULL
) PARTITION BY RANGE (day);
CREATE INDEX segment_paired_since ON segment_paired (deployment, revision, other, sequence);

-- `waiting` by the tags of `revision`.
CREATE TABLE segment_waiting (
    day        date   NOT NULL,
    deployment text   COLLATE "C" NOT NULL,
    revision   text   COLLATE "C" NOT NULL,
    other      text   COLLATE "C" NOT NULL,
    key        text   COLLATE "C" NOT NULL,
    segment    text   COLLATE "C" NOT NULL,
    pairs      bigint NOT NULL,
    PRIMARY KEY (deployment, revision, other, key, segment, day)
);
