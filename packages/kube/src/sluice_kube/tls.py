"""HTTPS connections that accept the same cluster certificates as kubectl."""

import urllib3
from sluice_base.network import accept_legacy_certificates
from typing_extensions import override
from urllib3.util import create_urllib3_context


class HTTPSConnection(urllib3.connection.HTTPSConnection):
    """Has the name of its base class, because error messages include it."""

    @override
    def connect(self) -> None:
        # urllib3 loads the certificates into the context for each connection. If connections shared
        # one, that would corrupt the memory of a handshake in another thread.
        self.ssl_context = accept_legacy_certificates(create_urllib3_context())
        super().connect()


class HTTPSConnectionPool(urllib3.HTTPSConnectionPool):
    """A pool of such connections."""

    ConnectionCls = HTTPSConnection
