"""The ledger service during the promotion of a real PostgreSQL standby."""

import psycopg
import pytest
from sluice_ledger.errors import StoreError
from support.ledger.postgres_server import postgres
from support.ledger.rows import answered
from support.ledger.service import service

pytestmark = pytest.mark.integration


def query(server, statement, database="postgres"):
    with psycopg.connect(server.dsn(database), autocommit=True) as connection:
        return connection.execute(statement).fetchone()[0]


def test_a_standby_is_named_as_the_cause_until_it_is_promoted(tmp_path):
    """The standby takes over the primary's address before its promotion, as a DNS name can."""
    with (
        postgres() as primary,
        postgres(None, primary) as standby,
        service(primary.url("postgres"), tmp_path) as address,
        address.ledger() as ledger,
        address.http() as http,
    ):
        assert ledger.append_predictions([answered("before")]) == 1
        primary.stop()  # sends its remaining records first
        standby.stop()
        standby.port = primary.port
        standby.start()

        with pytest.raises(StoreError, match=r"the database is read-only.*finish the failover"):
            ledger.append_predictions([answered("during")])
        assert "read-only" in http.get("/readyz").json()["error"]
        assert http.get("/readyz?exclude=writable").is_success
        with service(standby.url("postgres"), tmp_path) as new, new.http() as probe:
            assert probe.get("/readyz?exclude=writable").status_code == 503

        assert query(standby, "SELECT pg_promote()")
        assert [ledger.append_predictions([answered(f"r{n}")]) for n in range(50)] == [1] * 50
        assert ledger.append_predictions([answered("before"), answered("during")]) == 1
        assert http.get("/readyz").is_success

        standby.stop()
        assert http.get("/readyz?exclude=writable").status_code == 503
