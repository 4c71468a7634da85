-- Keyed digests, the erasure list, and the subjects of single rows; see
-- `sluice_ledger.subject_index`. No record is rewritten, and unkeyed digests remain erasable.

CREATE TABLE row_subject (
    day        date    NOT NULL,
    subject    bytea   NOT NULL,
    request_id text    COLLATE "C" NOT NULL,
    row_index  integer NOT NULL,
    PRIMARY KEY (request_id, row_index, subject, day)
) PARTITION BY RANGE (day);
CREATE INDEX row_subject_digest ON row_subject (subject);

-- The row -1 stands for the whole request.
ALTER TABLE erased ADD COLUMN row_index integer NOT NULL DEFAULT -1,
    DROP CONSTRAINT erased_pkey, ADD PRIMARY KEY (request, row_index);

CREATE TABLE erased_subject (
    subject     bytea PRIMARY KEY,
    fingerprint text  NOT NULL
);

-- The keys of feature views whose values are subjects.
CREATE TABLE subject_entity (name text PRIMARY KEY);

-- See `sluice_ledger.subject_keys`. Only the row `unkeyed` expires.
CREATE TABLE subject_key (
    day         date    NOT NULL,
    number      integer NOT NULL,
    fingerprint text    PRIMARY KEY,
    key_hex     text
);
INSERT INTO subject_key
SELECT current_day + 1, 0, 'unkeyed', NULL FROM arrival WHERE EXISTS (SELECT FROM visit);
