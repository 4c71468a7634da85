-- Indexes for finding a request's days and for reading the prediction log. Only the rows of the
-- current day are read. Writers wait for this transaction, but gate queries do not.
SET LOCAL statement_timeout = 0;
SELECT FROM arrival FOR UPDATE;

-- See `sluice_ledger.postgres.request_index`. `unindexed` lists the earlier days.
CREATE TABLE request_index (
    one        boolean PRIMARY KEY DEFAULT true CHECK (one),
    generation integer NOT NULL,
    since      date    NOT NULL,
    unindexed  date[]  NOT NULL
);
INSERT INTO request_index
SELECT true, 0, current_day, ARRAY(
    SELECT to_date(right(relname, 8), 'YYYYMMDD')
    FROM pg_inherits JOIN pg_class ON pg_class.oid = inhrelid
    WHERE inhparent = 'prediction'::regclass AND right(relname, 8) < to_char(current_day, 'YYYYMMDD')
) FROM arrival;

CREATE TABLE request_day (
    hash       bigint  NOT NULL,
    day        date    NOT NULL,
    generation integer NOT NULL
) PARTITION BY LIST (generation);
CREATE TABLE request_day_0 PARTITION OF request_day FOR VALUES IN (0);
CREATE TABLE request_day_1 PARTITION OF request_day FOR VALUES IN (1);
INSERT INTO request_day
SELECT DISTINCT hashtextextended(request_id, 0), day, 0 FROM (
    SELECT request_id, day FROM prediction
    UNION ALL SELECT request_id, day FROM label
    UNION ALL SELECT request_id, day FROM event
) AS stored WHERE day >= (SELECT since FROM request_index);
CREATE INDEX request_day_key ON request_day (hash);

-- With these triggers, a running program of version 9 can keep writing. A request with many rows
-- can get its labels in as many commits, so those check for an existing entry first.
CREATE FUNCTION index_predictions() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO request_day
    SELECT DISTINCT hashtextextended(request_id, 0), day, (SELECT generation FROM request_index)
    FROM added;
    RETURN NULL;
END $$;
CREATE FUNCTION index_outcomes() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE 'INSERT INTO request_day
    SELECT hash, day, (SELECT generation FROM request_index)
    FROM (SELECT DISTINCT hashtextextended(request_id, 0) AS hash, day FROM added) AS new
    WHERE NOT EXISTS (
        SELECT FROM request_day AS old WHERE old.hash = new.hash AND old.day = new.day
    )';
    RETURN NULL;
END $$;
CREATE TRIGGER index_requests AFTER INSERT ON prediction REFERENCING NEW TABLE AS added
    FOR EACH STATEMENT EXECUTE FUNCTION index_predictions();
CREATE TRIGGER index_requests AFTER INSERT ON label REFERENCING NEW TABLE AS added
    FOR EACH STATEMENT EXECUTE FUNCTION index_outcomes();
CREATE TRIGGER index_requests AFTER INSERT ON event REFERENCING NEW TABLE AS added
    FOR EACH STATEMENT EXECUTE FUNCTION index_outcomes();

-- New partitions inherit this index, and the unindexed days never get it. Its predicate is always
-- true, and prevents the planner from choosing it for lookups by request ID.
CREATE INDEX prediction_arrival ON ONLY prediction (deployment, sequence) WHERE sequence > 0;
DO $$
DECLARE
    child text;
BEGIN
    FOR child IN
        SELECT relname FROM pg_inherits JOIN pg_class ON pg_class.oid = inhrelid, request_index
        WHERE inhparent = 'prediction'::regclass AND right(relname, 8) >= to_char(since, 'YYYYMMDD')
    LOOP
        EXECUTE 'CREATE INDEX ' || child || '_arrival ON ' || child
            || ' (deployment, sequence) WHERE sequence > 0';
        EXECUTE 'ALTER INDEX prediction_arrival ATTACH PARTITION ' || child || '_arrival';
    END LOOP;
END $$;
