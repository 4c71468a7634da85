# ruff: noqa: INP001
"""Move uploaded packages into place, and never change one that exists. Arguments: `HOST PORT`.

The body of a POST is `s3://BUCKET/PATH/artifacts/package`, whose files are in `package.incoming`
beside it. Requests need no authentication, because only a user of the store can upload those.
SeaweedFS cannot let a user create objects without overwriting them, so this server does that.
"""

import re
import socket
import sys
import threading
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import boto3
from botocore.exceptions import BotoCoreError, ClientError

LOCATION = re.compile(r"s3://([^/]+)/(.+/artifacts/package)")
LONGEST_BODY = 2048
STORE = boto3.client("s3")
PUBLISHING = threading.Lock()


def list_names(bucket: str, folder: str) -> list[str]:
    """Return the paths of the objects below a folder."""
    pages = STORE.get_paginator("list_objects_v2").paginate(Bucket=bucket, Prefix=folder)
    return [one["Key"].removeprefix(folder) for page in pages for one in page.get("Contents", ())]


def is_plain(path: str) -> bool:
    """Return whether a store has no other name for this path. SeaweedFS normalizes keys."""
    return "\\" not in path and {"", ".", ".."}.isdisjoint(path.split("/"))


def publish(location: str) -> tuple[HTTPStatus, str]:
    """Move the files, and return the response."""
    if not (found := LOCATION.fullmatch(location)) or not is_plain(found[2]):
        return HTTPStatus.BAD_REQUEST, "expected s3://BUCKET/PATH/artifacts/package"
    bucket, folder = found.groups()
    if list_names(bucket, f"{folder}/"):
        return HTTPStatus.CONFLICT, "a package exists there, and is never replaced"
    names = list_names(bucket, f"{folder}.incoming/")
    if not names or not all(map(is_plain, names)):
        return HTTPStatus.BAD_REQUEST, "package.incoming is empty or has an invalid file name"
    for name in names:
        source = {"Bucket": bucket, "Key": f"{folder}.incoming/{name}"}
        STORE.copy(source, bucket, f"{folder}/{name}")
        STORE.delete_object(**source)
    return HTTPStatus.OK, "published"


class Handler(BaseHTTPRequestHandler):
    """Handles one request."""

    timeout = 30

    def do_POST(self) -> None:
        """Publish the package that the body names."""
        length = self.headers.get("Content-Length", "")
        body = self.rfile.read(min(int(length), LONGEST_BODY)) if length.isdecimal() else b""
        try:
            with PUBLISHING:
                status, text = publish(body.decode(errors="replace"))
        except (BotoCoreError, ClientError) as error:
            status, text = HTTPStatus.BAD_GATEWAY, str(error)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())


host, port = sys.argv[1:]
ThreadingHTTPServer.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
