-- The keys of each namespace; see `sluice_ledger.namespaces`. No existing row changes.

CREATE TABLE namespace (name text COLLATE "C" PRIMARY KEY);

-- `deployment` is the key under which the other tables store a deployment.
CREATE TABLE deployment_owner (
    deployment text COLLATE "C" PRIMARY KEY,
    namespace  text COLLATE "C" NOT NULL
);

-- A namespace's use of a request ID or an event ID. `day` is that of the latest use.
CREATE TABLE claim (
    day       date    NOT NULL,
    digest    text    COLLATE "C" NOT NULL,
    namespace text    COLLATE "C" NOT NULL,
    qualified boolean NOT NULL,
    PRIMARY KEY (digest, namespace)
);
CREATE INDEX claim_age ON claim (day);

-- The monitor names its state by namespace, which shows whose the existing records are.
INSERT INTO deployment_owner
SELECT deployment, name FROM document WHERE kind = 'state' ORDER BY written DESC
ON CONFLICT DO NOTHING;
INSERT INTO namespace SELECT DISTINCT namespace FROM deployment_owner;
