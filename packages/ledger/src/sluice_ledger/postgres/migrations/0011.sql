-- The audit log; see `sluice_ledger.audit.sql`. Its tables have no partitions, because retention
-- never deletes entries. No existing row changes.

CREATE TABLE audit_head (size bigint NOT NULL, subtrees text NOT NULL);
INSERT INTO audit_head VALUES (0, '');

CREATE TABLE audit_entry (
    sequence   bigint PRIMARY KEY,
    id         text   COLLATE "C" NOT NULL,
    kind       text   COLLATE "C" NOT NULL,
    time       bigint NOT NULL,
    arrived    bigint NOT NULL,
    namespace  text   COLLATE "C" NOT NULL,
    deployment text   COLLATE "C" NOT NULL,
    digest     text   COLLATE "C" NOT NULL,
    writer     text   NOT NULL,
    commitment text   NOT NULL,
    leaf       text   NOT NULL
);
CREATE UNIQUE INDEX audit_key ON audit_entry (id, kind, namespace);
CREATE INDEX audit_kind ON audit_entry (kind, sequence);
CREATE INDEX audit_deployment ON audit_entry (deployment, sequence);
CREATE INDEX audit_digest ON audit_entry (digest, sequence);

CREATE TABLE audit_body (
    sequence bigint PRIMARY KEY,
    salt     text NOT NULL,
    body     text NOT NULL
);

CREATE TABLE audit_checkpoint (
    size bigint PRIMARY KEY,
    note text NOT NULL
);
