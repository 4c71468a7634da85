"""A repository that tools can fetch over HTTP on loopback."""

import gzip
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread


def commit(folder: Path) -> str:
    """Commit everything in the folder to the branch `main`, and return the hash."""
    git = ("git", "-C", folder, "-c", "user.name=Tests", "-c", "user.email=tests@example.com")
    for words in ("init --initial-branch=main", "add --all", "commit --allow-empty --message=-"):
        subprocess.run([*git, *words.split()], check=True, capture_output=True)
    return subprocess.check_output([*git, "rev-parse", "HEAD"], text=True).strip()


@contextmanager
def serving_repository(folder: Path) -> Iterator[str]:
    """Serve the repository and yield its URL."""
    with ThreadingHTTPServer(("127.0.0.1", 0), type("Git", (_Git,), {"root": folder})) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/.git"
        finally:
            server.shutdown()


class _Git(BaseHTTPRequestHandler):
    root: Path

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        variables = {
            "GIT_PROJECT_ROOT": str(self.root),
            "GIT_HTTP_EXPORT_ALL": "1",
            "REQUEST_METHOD": self.command,
            "PATH_INFO": path,
            "QUERY_STRING": query,
            "CONTENT_TYPE": self.headers.get("content-type", ""),
        }
        sent = gzip.decompress(body) if self.headers.get("content-encoding") else body
        command = ("git", "http-backend")
        answer = subprocess.check_output(command, input=sent, env=os.environ | variables)
        self.wfile.write(b"HTTP/1.0 200 OK\r\n" + answer)

    def do_POST(self) -> None:
        self.do_GET()
