-- Indexing all subjects may take longer than the statement timeout.
SET LOCAL statement_timeout = 0;

-- Every writer first reads this column. A running program of version 5 would label and erase
-- without updating the tables below. After the rename it still serves gates but fails to write, so
-- its clients keep their records until a newer program accepts them.
ALTER TABLE arrival RENAME COLUMN day TO today;

ALTER TABLE label ADD COLUMN labelled_by text NOT NULL DEFAULT '';

-- The last sequence number of each revision's summaries and labelled predictions.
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

-- Served predictions with a label, under the sequence number of whichever arrived last.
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

-- Labelled rows outlive the daily partitions, so they keep a copy of their label and subjects. They
-- are written under the writer's lock, so their numbers follow the commit order.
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
