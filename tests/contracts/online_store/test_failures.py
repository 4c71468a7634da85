"""Invalid URLs, and the ways in which each database can fail."""

import signal
import sqlite3
from contextlib import closing
from urllib.parse import quote

import pytest
from redis._parsers import BaseParser
from sluice_features.definition import Key, Latest, ViewSpec
from sluice_features.online import (
    StoreError,
    StoreUnavailableError,
    ViewNotFilledError,
    open_store,
    write_values,
)
from support.eventually import eventually
from support.features.valkey_server import PASSWORD, run_valkey
from support.gateway.front_site import build_certificate
from support.serving.process import free_ports

NOTES = ViewSpec(
    name="notes",
    source="{}",
    types={"email": "string", "note": "string"},
    keys=(Key(name="email", column="email"),),
    latest=(Latest(name="note", column="note"),),
)
ADA = {"email": ["ada@example.com"], "note": ["likes engines"]}


@pytest.mark.parametrize(
    "url",
    [
        *("", "features.db", "sqlite://", "sqlite:///:memory:", "http://:hunter2@localhost"),
        *("redis://:hunter2/x@localhost", "redis://:hunter2@", "redis://:hunter2@localhost/zero"),
        *("valkey://localhost?ssl_ca_certs=a", "rediss://localhost?pasword=hunter2"),
    ],
)
def test_an_invalid_url_is_refused_without_quoting_it(url):
    with pytest.raises(StoreError) as caught:
        open_store(url)
    assert (caught.value.code, "hunter2" in str(caught.value)) == ("InvalidStoreUrl", False)


@pytest.mark.parametrize(
    ("reply", "code", "remedy"),
    [
        ("READONLY You can't write against a read only replica.", "StoreUnavailable", "failover"),
        ("MASTERDOWN Link with MASTER is down", "StoreUnavailable", "failover"),
        ("MISCONF Errors writing to the AOF file", "StoreUnavailable", "its disk"),
        ("BUSY Valkey is busy running a script.", "StoreUnavailable", "SCRIPT KILL"),
        ("MOVED 3999 127.0.0.1:6381", "StoreCommandRejected", "cluster mode"),
    ],
)
def test_a_rejected_command_has_the_remedy_for_its_cause(reply, code, remedy):
    with open_store("valkey://store.invalid") as store:
        error = store.backend._explain(BaseParser.parse_error(reply))
    assert (error.code, remedy in str(error)) == (code, True)
    assert ("writable primary" in str(error)) == (remedy == "failover")


def test_a_reader_creates_no_file_and_follows_a_replaced_one(tmp_path):
    url = f"sqlite:///{tmp_path}/features.db"
    with open_store(url) as reader:
        for note in ("first", "second"):
            with pytest.raises(ViewNotFilledError):
                reader.read(NOTES, ADA, 0)
            assert list(tmp_path.iterdir()) == []
            with open_store(url) as writer:
                write_values(writer, NOTES, ADA | {"note": [note]})
            assert reader.read(NOTES, ADA, 0).columns == {"note": [note]}
            assert {file.stat().st_mode & 0o777 for file in tmp_path.iterdir()} == {0o600}
            for file in list(tmp_path.iterdir()):
                file.unlink()


def test_another_file_is_never_used_as_a_store(tmp_path):
    (tmp_path / "text.db").write_text("customer,plan\n" * 20)
    with closing(sqlite3.connect(tmp_path / "ledger.db")) as connection:
        connection.execute("CREATE TABLE predictions (id)")
    for file in list(tmp_path.iterdir()):
        content = file.read_bytes()
        with open_store(f"sqlite:///{file}") as store, pytest.raises(StoreError) as caught:
            write_values(store, NOTES, ADA)
        assert (caught.value.code, file.read_bytes()) == ("InvalidStoreFile", content)


def test_erased_values_do_not_remain_in_the_files(tmp_path):
    with open_store(f"sqlite:///{tmp_path}/features.db") as store:
        write_values(store, NOTES, ADA)
        write_values(store, NOTES, ADA)
        store.forget("email", "ada@example.com")
        content = b"".join(file.read_bytes() for file in tmp_path.iterdir())
    assert (b"ada@" in content, b"engines" in content) == (False, False)


@pytest.mark.integration
def test_a_wrong_password_is_reported_without_quoting_it(valkey):
    for login in (":hunter2@", ""):
        with pytest.raises(StoreError) as caught:
            open_store(f"redis://{login}127.0.0.1:{valkey.port}").read(NOTES, ADA, 0)
        assert (caught.value.code, "hunter2" in str(caught.value)) == ("StoreAccessDenied", False)


@pytest.mark.integration
def test_all_views_are_read_with_one_request(valkey):
    other = ViewSpec(**NOTES.model_dump() | {"name": "other"})
    with open_store(valkey.url, timeout=30) as store:
        write_values(store, NOTES, ADA)
        write_values(store, other, ADA)

        def count_reads():
            (info,) = store.backend._run([b"INFO", b"stats"])
            return int(info.split(b"total_reads_processed:")[1].split()[0])

        before = count_reads()
        store.read_many([NOTES, other], ADA, 0)
        assert count_reads() - before == 2  # the second one is INFO


@pytest.mark.integration
def test_a_store_that_hangs_dies_and_returns_empty(tmp_path):
    with run_valkey(tmp_path) as server, open_store(server.url, timeout=0.5) as store:
        with open_store(server.url, timeout=30) as writer:
            write_values(writer, NOTES, ADA)
        store.read(NOTES, ADA, 0)
        server.process.send_signal(signal.SIGSTOP)
        with pytest.raises(StoreUnavailableError, match="Timeout"):
            store.read(NOTES, {"email": ["bob@example.com"]}, 0)
        server.process.send_signal(signal.SIGCONT)
        assert store.read(NOTES, ADA, 0).found == [True]  # not the late reply about Bob

        server.call("CLIENT", "KILL", "TYPE", "normal")
        assert store.read(NOTES, ADA, 0).found == [True]

        server.kill()
        with pytest.raises(StoreUnavailableError, match=rf"valkey://127.0.0.1:{server.port} is "):
            store.read(NOTES, ADA, 0)
        server.start()
        with pytest.raises(ViewNotFilledError):
            store.read(NOTES, ADA, 0)


@pytest.mark.integration
def test_a_full_store_keeps_its_copy_and_an_evicting_one_loses_all_of_it(valkey):
    with open_store(valkey.url, timeout=30) as store:
        write_values(store, NOTES, ADA)
        valkey.call("CONFIG", "SET", "maxmemory", "1")
        with pytest.raises(StoreError, match="out of memory"):
            write_values(store, NOTES, ADA)
        assert (store.read(NOTES, ADA, 0).found, store.backend.find_risks()) == ([True], [])

        valkey.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        assert "noeviction" in store.backend.find_risks()[0]
        with pytest.raises(ViewNotFilledError):
            store.read(NOTES, ADA, 0)


@pytest.mark.integration
def test_tls_verifies_the_server(tmp_path):
    made, certificate, key = build_certificate("localhost"), tmp_path / "crt", tmp_path / "key"
    certificate.write_bytes(made.certificate)
    key.write_bytes(made.key)
    (port,) = free_ports(1)
    flags = ("--tls-port", str(port), "--tls-auth-clients", "no")
    files = ("--tls-cert-file", str(certificate), "--tls-key-file", str(key))
    with run_valkey(tmp_path, *flags, *files):
        url = f"valkeys://:{quote(PASSWORD, safe='')}@localhost:{port}"
        with pytest.raises(StoreUnavailableError, match="certificate verify failed"):
            open_store(url, timeout=30).status(NOTES)
        with open_store(f"{url}?ssl_ca_certs={certificate}", timeout=30) as store:
            write_values(store, NOTES, ADA)
            assert store.read(NOTES, ADA, 0).found == [True]


@pytest.mark.integration
def test_the_first_fill_of_a_server_in_cluster_mode_names_the_remedy(tmp_path):
    flags = ("--cluster-enabled", "yes", "--cluster-port", str(free_ports(1)[0]))
    with run_valkey(tmp_path, *flags) as server, open_store(server.url) as store:
        server.call("CLUSTER", "ADDSLOTSRANGE", "0", "16383")
        eventually(lambda: "cluster_state:ok" in str(server.call("CLUSTER", "INFO")), within=30)
        with pytest.raises(StoreError, match="not in cluster mode"):
            write_values(store, NOTES, ADA)
