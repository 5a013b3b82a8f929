"""A registry with one image of one large layer, whose second half is held back until a test releases it."""

import contextlib
import gzip
import hashlib
import io
import json
import random
import tarfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.support.waiting import LIMIT

LAYER_BYTES = 8_000_000
_TLS_HANDSHAKE = b"\x16"
_MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json"


def _digest(data):
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def _describe(kind, data):
    return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": _digest(data), "size": len(data)}


def _make_image(architecture):
    """Return the manifest, the configuration and the layer of an image that no engine has yet."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        entry = tarfile.TarInfo("noise")
        entry.size = LAYER_BYTES
        tar.addfile(entry, io.BytesIO(random.randbytes(LAYER_BYTES)))
    layer = gzip.compress(archive.getvalue(), compresslevel=1)
    root = {"type": "layers", "diff_ids": [_digest(archive.getvalue())]}
    config = json.dumps({"architecture": architecture, "os": "linux", "config": {}, "rootfs": root}).encode()
    manifest = {
        "schemaVersion": 2,
        "mediaType": _MANIFEST_TYPE,
        "config": _describe("config.v1+json", config),
        "layers": [_describe("layer.v1.tar+gzip", layer)],
    }
    return json.dumps(manifest).encode(), config, layer


@contextlib.contextmanager
def serve_image(address, architecture):
    """Serve the image `large:1` at HOST:PORT. Yield the event that releases the rest of its layer."""
    manifest, config, layer = _make_image(architecture)
    files = {"/v2/": b"{}", "/v2/large/manifests/1": manifest, f"/v2/large/manifests/{_digest(manifest)}": manifest}
    files |= {f"/v2/large/blobs/{_digest(blob)}": blob for blob in (config, layer)}
    release = threading.Event()

    class Handler(BaseHTTPRequestHandler):
        def handle(self):
            if self.rfile.peek(1).startswith(_TLS_HANDSHAKE):  # an engine tries TLS first, and gives up on this answer
                self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
            else:
                super().handle()

        def do_HEAD(self):
            data = files.get(self.path)
            self.send_response(404 if data is None else 200)
            self.send_header("Content-Type", _MANIFEST_TYPE if data is manifest else "application/octet-stream")
            self.send_header("Content-Length", str(len(data or b"")))
            self.send_header("Docker-Content-Digest", _digest(data or b""))
            self.end_headers()

        def do_GET(self):
            self.do_HEAD()
            data = files.get(self.path, b"")
            sent = 0
            if data is layer:
                sent = len(layer) // 2
                self.wfile.write(layer[:sent])
                # An engine reports only while bytes arrive, so a few keep coming.
                while sent < len(layer) - 1 and not release.wait(LIMIT / 1000):
                    sent += self.wfile.write(layer[sent : min(sent + 4000, len(layer) - 1)])
            self.wfile.write(data[sent:])

        def log_message(self, format, *args):
            """Suppress the log on stderr."""

    host, _, port = address.partition(":")
    with ThreadingHTTPServer((host, int(port)), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield release
        finally:
            release.set()
            server.shutdown()
