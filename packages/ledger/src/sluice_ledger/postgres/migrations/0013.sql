-- The pair log and the counts by true class. No existing row is read or rewritten.

-- A running program of version 12 would pair, label and correct without logging it. After the
-- rename it still serves gates but fails to write, as in version 7.
ALTER TABLE arrival RENAME COLUMN current_day TO write_day;

-- Whether expiry can explain a label that matches no prediction.
ALTER TABLE arrival ADD COLUMN has_dropped_days boolean NOT NULL DEFAULT false;

-- The tables below cover only the pairs and predictions after this sequence number.
ALTER TABLE arrival ADD COLUMN log_start bigint NOT NULL DEFAULT 0;
UPDATE arrival SET log_start = last;

-- `size` entries with the numbers from `earliest` to `sequence`, which arrived in the tick `known`.
-- `sluice_ledger.aggregate.pair_chunks` defines the format of `entries`.
CREATE TABLE pair_log (
    day        date    NOT NULL,
    sequence   bigint  NOT NULL,
    deployment text    COLLATE "C" NOT NULL,
    first      text    COLLATE "C" NOT NULL,
    second     text    COLLATE "C" NOT NULL,
    earliest   bigint  NOT NULL,
    known      bigint  NOT NULL,
    size       integer NOT NULL,
    entries    text    NOT NULL
) PARTITION BY RANGE (day);
CREATE INDEX pair_log_since ON pair_log (deployment, first, second, sequence);
-- Compression would run while the writer lock is held.
ALTER TABLE pair_log ALTER COLUMN entries SET STORAGE EXTERNAL;

-- `labelled` by the label as it was submitted. A correction subtracts from the earlier label.
CREATE TABLE labelled_class (
    day        date   NOT NULL,
    known      bigint NOT NULL,
    deployment text   COLLATE "C" NOT NULL,
    revision   text   COLLATE "C" NOT NULL,
    tick       bigint NOT NULL,
    seen       bigint NOT NULL,
    label      text   COLLATE "C" NOT NULL,
    answers    bigint NOT NULL,
    wrong      bigint NOT NULL
) PARTITION BY RANGE (day);
CREATE INDEX labelled_class_since ON labelled_class (deployment, revision, tick);
