"""A webhook that listens on loopback."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread


@contextmanager
def listener(*answers: int) -> Iterator[tuple[str, list[dict[str, str]]]]:
    """Yield an address and its received requests. It returns these statuses, repeating the last."""
    heard: list[dict[str, str]] = []

    class Hook(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            heard.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            status = answers[min(len(heard), len(answers)) - 1]
            self.send_response(status)
            if status // 100 == 3:
                self.send_header("Location", "/login")
            self.end_headers()

        def do_GET(self) -> None:
            """Return a web page for any path."""
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    server = HTTPServer(("127.0.0.1", 0), Hook)
    Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    try:
        yield f"http://127.0.0.1:{server.server_port}/hook/s3cret", heard
    finally:
        server.shutdown()
        server.server_close()
