"""The request size limit for HTTP and gRPC."""

import os

from mlserver.grpc.server import GRPCServer

BODY_BYTES = "SLUICE_BODY_BYTES"
"""Environment variable for the maximum request body size, compressed or not."""
MAX_BODY_BYTES = 64 * 1024 * 1024


def read_body_limit() -> int:
    """Return the body size limit from the environment, or the default."""
    return int(os.environ.get(BODY_BYTES) or MAX_BODY_BYTES)


def limit_grpc_messages() -> None:
    """Make gRPC reject messages whose declared length exceeds the body size limit.

    Seldon's ServerConfig allows a gigabyte, which makes a model server run out of memory. Call this
    before MLServer creates its gRPC server, which happens before any model is loaded.
    """
    original = GRPCServer._get_options  # noqa: SLF001

    def get_options(self: object) -> list[tuple[str, object]]:
        options = dict(original(self))
        return [*(options | {"grpc.max_receive_message_length": read_body_limit()}).items()]

    GRPCServer._get_options = get_options  # noqa: SLF001
