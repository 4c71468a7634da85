"""An issuer of JSON Web Tokens, with its keys as text or behind HTTPS on loopback."""

import base64
import json
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature
from cryptography.hazmat.primitives.hashes import SHA256

ISSUER = "https://login.example.com"
ALGORITHMS = ("RS256", "PS256", "ES256", "EdDSA")


def encode(content: bytes) -> str:
    return base64.urlsafe_b64encode(content).decode().rstrip("=")


def _generate_key(algorithm: str) -> tuple[Any, dict[str, str]]:
    """Return a private key and the members of its public JWK."""
    if algorithm == "EdDSA":
        edwards = ed25519.Ed25519PrivateKey.generate()
        x = encode(edwards.public_key().public_bytes_raw())
        return edwards, {"kty": "OKP", "crv": "Ed25519", "x": x}
    if algorithm == "ES256":
        elliptic = ec.generate_private_key(ec.SECP256R1())
        point = elliptic.public_key().public_numbers()
        x, y = (encode(one.to_bytes(32)) for one in (point.x, point.y))
        return elliptic, {"kty": "EC", "crv": "P-256", "x": x, "y": y}
    key = rsa.generate_private_key(65537, 2048)
    modulus = key.public_key().public_numbers().n
    return key, {"kty": "RSA", "e": "AQAB", "n": encode(modulus.to_bytes(256))}


def _compute_signature(algorithm: str, key: Any, content: bytes) -> bytes:
    if algorithm == "EdDSA":
        return bytes(key.sign(content))
    if algorithm == "ES256":
        numbers = decode_dss_signature(key.sign(content, ec.ECDSA(SHA256())))
        return b"".join(one.to_bytes(32) for one in numbers)
    pss = padding.PSS(padding.MGF1(SHA256()), padding.PSS.DIGEST_LENGTH)
    return bytes(key.sign(content, pss if algorithm == "PS256" else padding.PKCS1v15(), SHA256()))


class IdentityProvider:
    def __init__(self, algorithm: str = "RS256") -> None:
        self._algorithm = algorithm
        self.rotate()

    def rotate(self) -> None:
        """Replace the key, and sign with the new one immediately."""
        self._key, members = _generate_key(self._algorithm)
        self.jwk = {"alg": self._algorithm, **members}
        self.jwks = json.dumps({"keys": [self.jwk]})

    def build_oidc(self, audience: str, **keys: str) -> dict[str, Any]:
        """`spec.access.oidc`; with its keys inline unless others are given."""
        return {"issuer": ISSUER, "audiences": [audience], **(keys or {"jwks": self.jwks})}

    def sign(self, audience: str, alg: str = "", **changes: Any) -> str:
        """Return a valid token with the changes applied. None omits a claim."""
        claims = {"iss": ISSUER, "aud": audience, "sub": "ann", "exp": int(time.time()) + 3600}
        claims = {name: value for name, value in (claims | changes).items() if value is not None}
        header = {"alg": alg or self._algorithm}
        signed = ".".join(encode(json.dumps(part).encode()) for part in (header, claims))
        signature = _compute_signature(self._algorithm, self._key, signed.encode())
        return f"{signed}.{'' if alg == 'none' else encode(signature)}"

    @contextmanager
    def serve(self, certificate: Path, key: Path) -> Iterator[str]:
        """Serve the keys and yield the `jwksUri`."""
        provider = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                content = provider.jwks.encode()
                if self.path == "/.well-known/openid-configuration":
                    keys = f"https://{self.headers['host']}/keys"
                    content = json.dumps({"issuer": ISSUER, "jwks_uri": keys}).encode()
                self.send_response(200)
                self.send_header("content-type", "application/json")
                self.send_header("content-length", str(len(content)))
                self.end_headers()
                self.wfile.write(content)

        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificate, key)
        with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
            threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
            try:
                yield f"https://127.0.0.1:{server.server_port}/keys"
            finally:
                server.shutdown()
