-- The features that were served for a sample of rows; see `sluice_ledger.sql_served_rows`. No
-- existing row changes.

CREATE TABLE served_log (
    deployment text   COLLATE "C" NOT NULL,
    revision   text   COLLATE "C" NOT NULL,
    last       bigint NOT NULL,
    checked    bigint NOT NULL,
    PRIMARY KEY (deployment, revision)
);

CREATE TABLE served_row (
    deployment text    COLLATE "C" NOT NULL,
    revision   text    COLLATE "C" NOT NULL,
    sequence   bigint  NOT NULL,
    request_id text    COLLATE "C" NOT NULL,
    row_index  integer NOT NULL,
    arrived    double precision NOT NULL,
    size       integer NOT NULL,
    body       text,
    entities   text    COLLATE "C",
    checked    bigint,
    verdict    text    COLLATE "C",
    culprit    text    COLLATE "C",
    PRIMARY KEY (deployment, revision, sequence)
);
CREATE UNIQUE INDEX served_key ON served_row (request_id, row_index, deployment, revision);
CREATE INDEX served_checked ON served_row (deployment, revision, checked, sequence);
CREATE INDEX served_culprit ON served_row (culprit, checked) WHERE culprit IS NOT NULL;
CREATE INDEX served_entities ON served_row USING gin (string_to_array(entities, ' '))
    WHERE entities IS NOT NULL;
CREATE INDEX served_age ON served_row (arrived);
