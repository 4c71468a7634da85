"""The online store in Valkey or Redis. Each table is one hash."""

import os
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import chain
from typing import Any
from urllib.parse import parse_qs, urlsplit

import redis
from redis import exceptions
from sluice_base.text import Text

from sluice_features.online.backend import Change, StoreError, StoreUnavailableError

PREFIX = b"sluice:1:"
"""Begins every key. The number is the version of the format."""
SCAN_COUNT = b"5000"
REWRITE_SECONDS = 300.0
URL_OPTIONS = ("ssl_ca_certs", "ssl_certfile", "ssl_keyfile")
# RENAME alone would free the previous hash synchronously, and block all reads meanwhile
_REPLACE = rb"""
if redis.call('HLEN', KEYS[2]) ~= tonumber(ARGV[1]) then return 0 end
for i = 3, #KEYS do
  if (redis.call('HGET', KEYS[i], '\255') or '') ~= ARGV[i - 1] then return 0 end
end
redis.call('UNLINK', KEYS[1])
redis.call('RENAME', KEYS[2], KEYS[1])
return 1
"""
# A full server refuses only the first write of a script, so no change is partial.
_UPDATE = rb"""
for i = 2, #KEYS do
  if (redis.call('HGET', KEYS[i], '\255') or '') ~= ARGV[i] then return 0 end
end
redis.call('HSET', KEYS[1], '\255', '')
local last = #KEYS + tonumber(ARGV[1])
for i = #KEYS + 1, last, 1000 do
  redis.call('HDEL', KEYS[1], unpack(ARGV, i, math.min(i + 999, last)))
end
for i = last + 1, #ARGV, 1000 do
  redis.call('HSET', KEYS[1], unpack(ARGV, i, math.min(i + 999, #ARGV)))
end
return 1
"""


class ValkeyBackend:
    """Implements `Backend`. A command is repeated only if its idle connection had been closed."""

    def __init__(self, scheme: str, url: str, timeout: float) -> None:
        self.address = _describe(scheme, url)
        pool = redis.ConnectionPool.from_url(
            url,
            socket_timeout=timeout,
            socket_connect_timeout=timeout,
            socket_keepalive=True,
            protocol=2,
            driver_info=None,
        )
        # The client's pool polls a socket before each use, which costs as much as a small read.
        self._connect = partial(pool.connection_class, **pool.connection_kwargs)
        self._pid, self._idle = os.getpid(), list[Any]()

    def get(self, requests: Sequence[tuple[str, Sequence[bytes]]]) -> list[list[bytes | None]]:
        """Read fields of several hashes in one round trip."""
        return self._run(*([b"HMGET", _name(table), *fields] for table, fields in requests))

    def put(self, table: str, fields: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Write fields with one command."""
        self._run([b"HSET", _name(table), *chain.from_iterable(zip(fields, values, strict=True))])

    def delete(self, table: str, fields: Sequence[bytes]) -> int:
        """Delete fields, and return how many of them existed."""
        return int(self._run([b"HDEL", _name(table), *fields])[0])

    def scan(self, table: str) -> Iterator[list[bytes]]:
        """Yield a hash's fields in batches."""
        return (batch[::2] for batch in self._scan([b"HSCAN", _name(table)], []))

    def count(self, table: str) -> int:
        """Return the number of fields."""
        return int(self._run([b"HLEN", _name(table)])[0])

    def list_tables(self, prefix: str) -> list[str]:
        """Return the sorted names that begin with a prefix."""
        keys = chain.from_iterable(self._scan([b"SCAN"], [b"MATCH", _name(prefix) + b"*"]))
        return sorted({key.removeprefix(PREFIX).decode() for key in keys})

    def drop(self, table: str) -> None:
        """Delete a hash. The server frees its memory in the background."""
        self._run([b"UNLINK", _name(table)])

    def replace(
        self, table: str, staged: str, size: int, expected: Mapping[str, bytes | None]
    ) -> bool:
        """Rename a hash if the conditions hold."""
        keys = [_name(name) for name in (table, staged, *expected)]
        arguments = [b"%d" % size, *(status or b"" for status in expected.values())]
        return bool(self._run([b"EVAL", _REPLACE, b"%d" % len(keys), *keys, *arguments])[0])

    def update(self, table: str, change: Change, expected: Mapping[str, bytes | None]) -> bool:
        """Change a hash with one script if the conditions hold."""
        keys = [_name(name) for name in (table, *expected)]
        arguments = [b"%d" % len(change.deleted), *(one or b"" for one in expected.values())]
        arguments += chain(change.deleted, *change.values.items())
        return bool(self._run([b"EVAL", _UPDATE, b"%d" % len(keys), *keys, *arguments])[0])

    def purge(self) -> None:
        """Rewrite the append-only file and the snapshot, if the server keeps them, and wait."""
        if self._wait_for_rewrites()[b"aof_enabled"] == b"1":
            self._rewrite(b"BGREWRITEAOF", b"aof_last_bgrewrite_status")
        ((_, schedule),) = self._run([b"CONFIG", b"GET", b"save"])
        if schedule:
            self._rewrite(b"BGSAVE", b"rdb_last_bgsave_status")

    def find_risks(self) -> list[str]:
        """Report an eviction policy that can delete views."""
        try:
            (info,) = self._run([b"INFO", b"memory"])
        except StoreError:  # some access control lists deny INFO
            return []
        if b"maxmemory_policy:allkeys" not in info or b"\nmaxmemory:0\r" in info:
            return []
        risk = (
            f"The online store {self.address} evicts keys when its memory is full, which deletes "
            "whole views and the list of erased keys. Set maxmemory-policy to noeviction."
        )
        return [risk]

    def close(self) -> None:
        """Close the connections."""
        while connection := self._take_idle():
            connection.disconnect()

    def _rewrite(self, command: bytes, result: bytes) -> None:
        try:
            self._run([command])
        except StoreError as error:
            if "in progress" not in str(error) and "child process is active" not in str(error):
                raise
            self._wait_for_rewrites()  # the server has just started one of its own
            self._run([command])
        if self._wait_for_rewrites()[result] != b"ok":
            raise StoreUnavailableError(
                f"The online store {self.address} failed to run {command.decode()}, so its files "
                "still have deleted keys. Check its disk and its log."
            )

    def _wait_for_rewrites(self) -> dict[bytes, bytes]:
        """Return the state of the server's files, once it has stopped rewriting them."""
        busy = (b"aof_rewrite_in_progress", b"aof_rewrite_scheduled", b"rdb_bgsave_in_progress")
        deadline = time.monotonic() + REWRITE_SECONDS
        while time.monotonic() < deadline:
            (info,) = self._run([b"INFO", b"persistence"])
            state = defaultdict(bytes, (line.partition(b":")[::2] for line in info.splitlines()))
            if all(state[name] != b"1" for name in busy):
                return state
            time.sleep(0.05)
        raise StoreUnavailableError(
            f"The online store {self.address} is still rewriting its files. Try again later."
        )

    def _scan(self, command: list[bytes], options: list[bytes]) -> Iterator[list[bytes]]:
        cursor = None
        while cursor != b"0":
            ((cursor, batch),) = self._run(
                [*command, cursor or b"0", *options, b"COUNT", SCAN_COUNT]
            )
            yield batch

    def _run(self, *commands: list[bytes]) -> list[Any]:
        """Send commands in one round trip, and return their replies."""
        if not commands:
            return []
        packed = [b"".join(map(_pack, commands))]
        try:
            if connection := self._take_idle():
                try:
                    return self._exchange(connection, packed, len(commands))
                except exceptions.ConnectionError:
                    pass  # the server closed it while it was idle; a timeout is another error
            return self._exchange(self._connect(), packed, len(commands))
        except (exceptions.RedisError, OSError) as error:
            raise self._explain(error) from error

    def _take_idle(self) -> Any:
        if self._pid != os.getpid():  # a forked process must not share its parent's sockets
            self._pid, self._idle = os.getpid(), []
        try:
            return self._idle.pop()
        except IndexError:
            return None

    def _exchange(self, connection: Any, packed: list[bytes], count: int) -> list[Any]:
        try:
            connection.send_packed_command(packed, check_health=False)
            replies = [connection.read_response() for _ in range(count)]
        except BaseException:
            connection.disconnect()  # it may still receive replies
            raise
        self._idle.append(connection)
        return replies

    def _explain(self, error: Exception) -> StoreError:
        store, cause = f"The online store {self.address}", str(error).rstrip(". ")
        if isinstance(error, exceptions.AuthenticationError | exceptions.NoPermissionError):
            return StoreError(
                f"{store} denied access: {cause}. Check the user and password in its URL.",
                code="StoreAccessDenied",
            )
        if isinstance(error, exceptions.OutOfMemoryError):
            return StoreError(
                Text(
                    "{} is out of memory. A fill needs room for a second copy of its view. Raise"
                    " maxmemory, or delete unused views with {sluice features prune}.",
                    store,
                ),
                code="StoreFull",
            )
        if isinstance(error, exceptions.ResponseError) and (remedy := _find_remedy(error)):
            return StoreUnavailableError(f"{store} is unavailable: {cause}. {remedy}")
        if isinstance(error, exceptions.ResponseError):
            return StoreError(
                f"{store} rejected a command: {cause}. Its URL must name a server that is not in "
                "cluster mode.",
                code="StoreCommandRejected",
            )
        return StoreUnavailableError(
            f"{store} is unavailable: {cause}. Check that the server is running, and that the "
            "address and TLS settings in the URL are correct."
        )


def _find_remedy(error: exceptions.ResponseError) -> str:
    """Return the remedy for a rejection that can end without a change to the client, or ""."""
    words = {word.lstrip("-") for word in str(error).split()}  # Redis 6 quotes a script's error
    is_replica = isinstance(error, exceptions.ReadOnlyError | exceptions.MasterDownError)
    if is_replica or "READONLY" in words:
        return "Retry after the failover. If there is none, its URL must name a writable primary."
    if "MISCONF" in words:
        return "The server cannot save its data, so check its disk and its log."
    if "BUSY" in words:
        return "Wait for the running script to end, or stop it with SCRIPT KILL."
    return ""


def _name(table: str) -> bytes:
    return PREFIX + table.encode()


def _pack(command: list[bytes]) -> bytes:
    parts = [b"$%d\r\n%b\r\n" % (len(part), part) for part in command]
    return b"*%d\r\n%b" % (len(parts), b"".join(parts))


def _describe(scheme: str, url: str) -> str:
    """Check a URL, because the client ignores some mistakes, and return it without secrets."""
    try:
        parts = urlsplit(url)
        database = parts.path.strip("/")
        allowed = URL_OPTIONS if parts.scheme == "rediss" else ()
        valid = (
            parts.hostname
            and parts.port != 0
            and int(database or 0) >= 0
            and not parts.fragment
            and set(parse_qs(parts.query, keep_blank_values=True)) <= set(allowed)
        )
    except ValueError:
        valid = False
    if not valid:
        raise StoreError(
            f"The URL of the online store is invalid. Use {scheme}://:PASSWORD@HOST:PORT/NUMBER, "
            "and percent-encode special characters in the password. The options "
            f"{', '.join(URL_OPTIONS)} are allowed with valkeys:// and rediss://.",
            code="InvalidStoreUrl",
        )
    return f"{scheme}://{parts.netloc.rpartition('@')[2]}{parts.path}"
