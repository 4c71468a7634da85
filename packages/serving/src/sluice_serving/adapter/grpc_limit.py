"""The request size limit for gRPC."""

from mlserver.grpc.server import GRPCServer

from sluice_serving.limits import read_body_limit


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
