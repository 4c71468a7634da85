-- An index over all subjects may take longer than a statement is given.
SET LOCAL statement_timeout = 0;

-- Every writer begins by reading this column. A program of version 5 that still runs would label and
-- erase past the tables below; now it answers gates, and fails to write: its clients keep their
-- records until one of this version takes them.
ALTER TABLE arrival RENAME COLUMN day TO today;

ALTER TABLE label ADD COLUMN labelled_by text NOT NULL DEFAULT '';

-- The last number of each revision's summaries, and of its labelled answers.
CREATE TABLE activity (
    deployment text   COLLATE "C" NOT NULL,
    revision   text   COLLATE "C" NOT NULL,
    kind       text   COLLATE "C" NOT NULL CHECK (kind IN ('summary', 'label')),
    last       bigint NOT NULL,
    arrived    double precision,
    PRIMARY KEY (deployment, revision, kind)
);

CREATE TABLE summary (
    deployment text    COLLATE "C" NOT NULL,
    revision   text    COLLATE "C" NOT NULL,
    sequence   bigint  NOT NULL,
    summary_id text    COLLATE "C" NOT NULL,
    arrived    double precision NOT NULL,
    size       integer NOT NULL,
    body       text    NOT NULL,
    PRIMARY KEY (deployment, revision, sequence)
);
CREATE UNIQUE INDEX summary_key ON summary (summary_id, deployment, revision);
CREATE INDEX summary_age ON summary (arrived);

CREATE TABLE document (
    kind       text   COLLATE "C" NOT NULL,
    deployment text   COLLATE "C" NOT NULL,
    name       text   COLLATE "C" NOT NULL,
    version    bigint NOT NULL,
    written    double precision NOT NULL,
    body       text   NOT NULL,
    PRIMARY KEY (kind, deployment, name)
);

-- Answers that users saw and that have a label, under the number of whichever came last.
CREATE TABLE labelled_answer (
    day        date    NOT NULL,
    sequence   bigint  NOT NULL,
    request_id text    COLLATE "C" NOT NULL,
    row_index  integer NOT NULL,
    deployment text    COLLATE "C" NOT NULL,
    revision   text    COLLATE "C" NOT NULL,
    prediction text    NOT NULL,
    confidence double precision,
    at         double precision NOT NULL,
    label      text    NOT NULL,
    PRIMARY KEY (deployment, revision, sequence, day)
) PARTITION BY RANGE (day);
CREATE INDEX labelled_answer_about ON labelled_answer (request_id, row_index);

-- Labelled rows outlive the days, so they hold a copy of their label and of their subjects. They
-- are written under the lock of the writer, which puts their numbers in the order of commits.
CREATE TABLE review (
    day         date    NOT NULL,
    request_id  text    COLLATE "C" NOT NULL,
    row_index   integer NOT NULL,
    deployment  text    COLLATE "C" NOT NULL,
    revision    text    COLLATE "C" NOT NULL,
    prediction  text    NOT NULL,
    confidence  double precision,
    reason      text    COLLATE "C" NOT NULL,
    at          double precision NOT NULL,
    label       text,
    labelled_by text    NOT NULL,
    size        integer NOT NULL,
    inputs      text,
    sequence    bigint  GENERATED ALWAYS AS IDENTITY,
    PRIMARY KEY (request_id, row_index, deployment)
);
CREATE INDEX review_waiting ON review (deployment, reason, sequence)
    WHERE inputs IS NOT NULL AND label IS NULL;
CREATE INDEX review_labelled ON review (deployment, sequence)
    WHERE inputs IS NOT NULL AND label IS NOT NULL;
CREATE INDEX review_age ON review (day) WHERE inputs IS NULL OR label IS NULL;

CREATE TABLE review_subject (
    request_id text    COLLATE "C" NOT NULL,
    row_index  integer NOT NULL,
    deployment text    COLLATE "C" NOT NULL,
    subject    bytea   NOT NULL,
    PRIMARY KEY (request_id, row_index, deployment, subject),
    FOREIGN KEY (request_id, row_index, deployment) REFERENCES review ON DELETE CASCADE
);
CREATE INDEX review_subject_key ON review_subject (subject);
CREATE INDEX subject_about ON subject (request_id);
