"""The tables of `sluice_ledger.namespaces`, added in version 8. They match those in PostgreSQL."""

NAMESPACE_TABLES = """
CREATE TABLE namespace (name TEXT PRIMARY KEY) WITHOUT ROWID;

CREATE TABLE deployment_owner (
    deployment TEXT PRIMARY KEY,
    namespace  TEXT NOT NULL
) WITHOUT ROWID;

CREATE TABLE claim (
    day       TEXT NOT NULL,
    digest    TEXT NOT NULL,
    namespace TEXT NOT NULL,
    qualified INTEGER NOT NULL,
    PRIMARY KEY (digest, namespace)
) WITHOUT ROWID;

INSERT INTO deployment_owner
SELECT deployment, name FROM document WHERE kind = 'state' ORDER BY written DESC
ON CONFLICT DO NOTHING;
INSERT INTO namespace SELECT DISTINCT namespace FROM deployment_owner;
"""
