"""The S3 endpoints of the cost bench: a proxy that counts requests, and a bucket with object lock in memory."""

import bisect
import contextlib
import hashlib
import http.client
import re
import threading
from collections import Counter
from collections.abc import Mapping
from datetime import datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

Response = tuple[int, Mapping[str, str], bytes]
SEGMENT = re.compile(r"-(\d{8}T\d{6})\.\d+Z-(\d{8}T\d{6})\.\d+Z-\w+\.log$")
UNMERGED_SECONDS_MAX = 15
LOCK_HEADERS = {"x-amz-object-lock-mode": "COMPLIANCE", "x-amz-object-lock-retain-until-date": "2099-01-01T00:00:00Z"}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, format: str, *args: object) -> None:
        pass

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        assert isinstance(self.server, CountingServer)
        url = urlsplit(self.path)
        key, query = unquote(url.path)[1:].partition("/")[2], dict(parse_qsl(url.query))
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, headers, content = self.server.respond(self, key, query, body)
        self.server.count("LIST" if "list-type" in query else self.command, key or query.get("prefix", ""), len(content))
        self.send_response_only(status)
        for name, value in {"content-length": str(len(content)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(content)

    do_PUT = do_POST = do_HEAD = do_DELETE = do_GET


class CountingServer(ThreadingHTTPServer):
    """Counts by repository, which is the first part of a key, and by kind."""

    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.counts: Counter[tuple[str, str]] = Counter()
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def url(self, repository: str) -> str:
        return f"s3://bench/{repository}?endpoint=http://127.0.0.1:{self.server_port}&region=us-east-1"

    def count(self, kind: str, key: str, size: int) -> None:
        amounts = {{"HEAD": "GET", "POST": "PUT"}.get(kind, kind): 1, "listed bytes": size if kind == "LIST" else 0}
        if kind == "PUT" and (times := SEGMENT.search(key)):
            span = datetime.fromisoformat(times[2]) - datetime.fromisoformat(times[1])
            amounts["segments"] = int(span.total_seconds() <= UNMERGED_SECONDS_MAX)
        with self.lock:
            self.counts.update({(key.partition("/")[0], name): amount for name, amount in amounts.items()})

    def take_counts(self) -> Counter[tuple[str, str]]:
        with self.lock:
            counts, self.counts = self.counts, Counter()
        return counts

    def respond(self, request: Handler, key: str, query: dict[str, str], body: bytes) -> Response:
        raise NotImplementedError


class Proxy(CountingServer):
    def __init__(self, port: int) -> None:
        self.upstream_port = port
        super().__init__()

    def respond(self, request: Handler, key: str, query: dict[str, str], body: bytes) -> Response:
        upstream = http.client.HTTPConnection("127.0.0.1", self.upstream_port)
        try:
            upstream.request(request.command, request.path, body, dict(request.headers.items()))
            response = upstream.getresponse()
            headers = {name.lower(): value for name, value in response.getheaders() if name.lower() != "transfer-encoding"}
            return response.status, headers, response.read()
        finally:
            upstream.close()


class LockedBucket(CountingServer):
    """As much of S3 as small objects need. Nothing can be deleted."""

    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}
        self.keys: list[str] = []
        super().__init__()

    def add_empty(self, keys: list[str]) -> None:
        with self.lock:
            self.objects.update(dict.fromkeys(keys, b""))
            self.keys = sorted(self.objects)

    def respond(self, request: Handler, key: str, query: dict[str, str], body: bytes) -> Response:
        with self.lock:
            if "list-type" in query:
                return 200, {}, self.list_page(query).encode()
            if request.command == "PUT" and key not in self.objects:
                self.objects[key] = body
                bisect.insort(self.keys, key)
                return 200, {"etag": make_etag(body)}, b""
            content = self.objects.get(key)
        if content is None:
            return 404, {}, b"<Error><Code>NoSuchKey</Code></Error>"
        if request.command not in ("GET", "HEAD"):
            return (412 if request.command == "PUT" else 403), {}, b""
        headers = {"etag": make_etag(content), **LOCK_HEADERS}
        if wanted := re.fullmatch(r"bytes=(\d+)-(\d*)", request.headers.get("Range", "")):
            start, end = int(wanted[1]), min(int(wanted[2] or len(content)) + 1, len(content))
            return 206, {**headers, "content-range": f"bytes {start}-{end - 1}/{len(content)}"}, content[start:end]
        return 200, headers, content

    def list_page(self, query: dict[str, str]) -> str:
        prefix, items = query.get("prefix", ""), []
        after = query.get("continuation-token") or query.get("start-after", "")
        while True:
            at = max(bisect.bisect_right(self.keys, after), bisect.bisect_left(self.keys, prefix))
            has_more = at < len(self.keys) and self.keys[at].startswith(prefix)
            if not has_more or len(items) == min(int(query.get("max-keys", 1000)), 1000):
                break
            after = self.keys[at]
            if "delimiter" in query and (slash := after.find("/", len(prefix))) >= 0:
                items.append(f"<CommonPrefixes><Prefix>{after[: slash + 1]}</Prefix></CommonPrefixes>")
                after = after[: slash + 1] + "~"
            else:
                content = self.objects[after]
                items.append(
                    f"<Contents><Key>{after}</Key><LastModified>2026-01-01T00:00:00.000Z</LastModified>"
                    f"<ETag>{make_etag(content)}</ETag><Size>{len(content)}</Size><StorageClass>STANDARD</StorageClass></Contents>"
                )
        token = f"<NextContinuationToken>{after}</NextContinuationToken>" if has_more else ""
        return f"<ListBucketResult><IsTruncated>{str(has_more).lower()}</IsTruncated>{token}{''.join(items)}</ListBucketResult>"


def make_etag(content: bytes) -> str:
    return f'"{hashlib.md5(content).hexdigest()}"'
