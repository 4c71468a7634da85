"""A double of a schema registry: the parts of Confluent's REST API that serializers call."""

import base64
import io
import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import unquote, urlsplit
from uuid import UUID

import fastavro

LOGIN = "reader:s3cret-of-registry"


@dataclass
class Registry:
    url: str = ""
    entries: list[dict[str, Any]] = field(default_factory=list)
    """The schemas. The first has the id 1."""
    requests: list[str] = field(default_factory=list)
    is_failing: bool = False

    @property
    def environment(self) -> dict[str, str]:
        values = dict(
            zip(("URL", "USERNAME", "PASSWORD"), (self.url, *LOGIN.split(":")), strict=True)
        )
        return {f"SLUICE_KAFKA_REGISTRY_{name}": value for name, value in values.items()}

    def add(self, subject: str, entry: dict[str, Any]) -> dict[str, Any]:
        version = 1 + sum(one["subject"] == subject for one in self.entries)
        numbers = {"subject": subject, "version": version, "id": len(self.entries) + 1}
        self.entries.append(entry | numbers | {"guid": str(UUID(int=numbers["id"]))})
        return self.entries[-1]

    def build_serializer(self, schema: dict[str, Any]) -> Any:
        """Return a function that encodes a record with confluent-kafka's own serializer."""
        from confluent_kafka.schema_registry import SchemaRegistryClient  # noqa: PLC0415 - slow
        from confluent_kafka.schema_registry.avro import AvroSerializer  # noqa: PLC0415 - slow
        from confluent_kafka.serialization import SerializationContext  # noqa: PLC0415 - slow

        client = SchemaRegistryClient({"url": self.url, "basic.auth.user.info": LOGIN})
        serializer = AvroSerializer(client, json.dumps(schema))
        return lambda record: serializer(record, SerializationContext("orders", "value"))

    def respond(self, path: str, body: bytes) -> tuple[int, Any]:
        self.requests.append(path)
        if self.is_failing:
            return 500, {"error_code": 50001}
        match [unquote(part) for part in urlsplit(path).path.split("/")[1:]]:
            case ["subjects", subject, "versions"]:
                return 200, self.add(subject, json.loads(body))
            case ["subjects", subject, "versions", version]:
                wanted = {"subject": subject, "version": int(version)}
            case ["schemas", "ids", number]:
                wanted = {"id": int(number)}
            case ["schemas", "guids", guid]:
                wanted = {"guid": guid}
            case _:
                return 404, {"error_code": 404, "message": "HTTP 404 Not Found"}
        found = [one for one in self.entries if wanted.items() <= one.items()]
        if found and found[0].get("schemaType") == "PROTOBUF" and "format=serialized" not in path:
            return 200, found[0] | {"schema": 'syntax = "proto3";'}
        return (200, found[0]) if found else (404, {"error_code": 40403, "message": "not found"})


@contextmanager
def run_registry() -> Iterator[Registry]:
    registry = Registry()
    expected = f"Basic {base64.b64encode(LOGIN.encode()).decode()}"

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            is_known = self.headers.get("authorization") == expected
            status, answer = registry.respond(self.path, body) if is_known else (401, {})
            self.send_response(status)
            self.send_header("content-type", "application/vnd.schemaregistry.v1+json")
            self.end_headers()
            self.wfile.write(json.dumps(answer).encode())

        def do_POST(self) -> None:
            self.do_GET()

        def log_message(self, *_: Any) -> None:
            """Suppress logging."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        registry.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield registry
        finally:
            server.shutdown()


def encode_avro(schema: Any, record: Any) -> bytes:
    """Return Avro without framing."""
    stream = io.BytesIO()
    fastavro.schemaless_writer(stream, schema, record)
    return stream.getvalue()
