"""Load the root certificates of an httpx client only when it opens a TLS connection.

Loading them takes 30 ms of CPU, and the tests create thousands of clients that use plain HTTP.
"""

import os
import ssl
from typing import Any

import certifi
import pytest
from httpx import create_ssl_context

_VARIABLES = ("SSL_CERT_FILE", "SSL_CERT_DIR")
_INITIAL = [os.environ.get(name) for name in _VARIABLES]


class LazyContext(ssl.SSLContext):
    """A context that loads its root certificates before its first connection."""

    cafile: str | None = None
    """The certificates that are not loaded yet."""

    def wrap_socket(self, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        self._load()
        return super().wrap_socket(*arguments, **options)

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        self._load()
        return super().wrap_bio(*arguments, **options)

    def _load(self) -> None:
        if cafile := self.cafile:
            self.load_verify_locations(cafile)
            self.cafile = None


def create_lazy_context(*, verify: Any, cert: Any, trust_env: bool) -> ssl.SSLContext:
    """Return a lazy context unless the client or the test has its own TLS settings."""
    current = [os.environ.get(name) for name in _VARIABLES]
    file, folder = current if trust_env else (None, None)
    if verify is not True or cert or current != _INITIAL or (folder and not file):
        return create_ssl_context(verify, cert, trust_env)
    context = LazyContext(ssl.PROTOCOL_TLS_CLIENT)
    context.cafile = file or certifi.where()
    return context


def pytest_configure(config: pytest.Config) -> None:
    patch = pytest.MonkeyPatch()
    patch.setattr("httpx._transports.default.create_ssl_context", create_lazy_context)
    config.add_cleanup(patch.undo)
