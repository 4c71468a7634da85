"""PostgreSQL behind a pooler, which allows few startup parameters and keeps no session."""

import socket
import struct
import threading
from collections.abc import Iterator
from urllib.parse import urlsplit

import pytest
from sluice_ledger.postgres.store import PostgresLedger
from support.ledger.outcomes import arm_outcomes
from support.ledger.rows import answered, truth
from support.ledger.world import new_database

pytestmark = pytest.mark.integration

ENCRYPTION = {80877103, 80877104}
"""The TLS and GSSAPI requests, which precede the startup message."""
ALLOWED = {
    "user",
    "database",
    "client_encoding",
    "datestyle",
    "timezone",
    "standard_conforming_strings",
    "application_name",
}
"""Source: PgBouncer's documentation, `ignore_startup_parameters`."""


class Pooler:
    """Forwards connections, except those whose startup message PgBouncer would reject."""

    def __init__(self, database: str) -> None:
        found = urlsplit(database)
        assert found.port
        self._server = ("127.0.0.1", found.port)
        self._door = socket.create_server(("127.0.0.1", 0))
        self.url = database.replace(str(found.port), str(self._door.getsockname()[1]), 1)
        self.refused: list[str] = []
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._door.close()

    def _accept(self) -> None:
        while True:
            try:
                client, _ = self._door.accept()
            except OSError:
                return
            threading.Thread(target=self._begin, args=(client,), daemon=True).start()

    def _begin(self, client: socket.socket) -> None:
        message = _first(client)
        while struct.unpack("!I", message[4:8])[0] in ENCRYPTION:
            client.sendall(b"N")
            message = _first(client)
        names = message[8:].split(b"\0")[::2]
        if strange := {name.decode() for name in names if name} - ALLOWED:
            self.refused += strange
            said = f"SFATAL\0C08P01\0Munsupported startup parameter: {strange}\0\0".encode()
            client.sendall(b"E" + struct.pack("!I", len(said) + 4) + said)
            client.close()
            return
        server = socket.create_connection(self._server)
        server.sendall(message)
        threading.Thread(target=_pass_on, args=(server, client), daemon=True).start()
        _pass_on(client, server)


def _first(client: socket.socket) -> bytes:
    """The first message has no type, only a length."""
    head = client.recv(4, socket.MSG_WAITALL)
    return head + client.recv(struct.unpack("!I", head)[0] - 4, socket.MSG_WAITALL)


def _pass_on(one: socket.socket, other: socket.socket) -> None:
    try:
        while data := one.recv(65536):
            other.sendall(data)
        other.shutdown(socket.SHUT_WR)
    except OSError:
        other.close()


@pytest.fixture
def pooler() -> Iterator[Pooler]:
    made = Pooler(new_database())
    yield made
    made.close()


def test_a_ledger_works_behind_a_pooler(pooler):
    with PostgresLedger(pooler.url) as ledger:
        ledger.append_predictions([answered("r1")])
        assert ledger.append_labels([truth("r1")]) == 1
        assert arm_outcomes(ledger, "churn", "churn-a", 0).total == 1
    assert pooler.refused == []


def test_session_settings_are_set_in_each_transaction(pooler):
    """The next transaction may use another connection, on which other clients changed settings."""
    with PostgresLedger(pooler.url) as ledger:
        for _ in range(2):
            with ledger._transaction("look") as connection:
                found = connection.exec_driver_sql("SHOW synchronous_commit").scalar_one()
                assert (found, connection.exec_driver_sql("SHOW jit").scalar_one()) == ("on", "off")
                connection.exec_driver_sql("SET SESSION jit = on")
