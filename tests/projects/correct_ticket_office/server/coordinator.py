"""Grants the lock over HTTP."""
import threading
from collections import deque
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

line = deque()  # the head of the line owns the lock
changed = threading.Condition()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        action, _, who = self.path.strip("/").partition("/")
        status = 200
        with changed:
            if action == "acquire":
                if who not in line:
                    line.append(who)
                changed.wait_for(lambda: line and line[0] == who)
            elif action == "release" and line and line[0] == who:
                line.popleft()
                changed.notify_all()
            else:
                status = 409
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()


ThreadingHTTPServer(("", 8000), Handler).serve_forever()
