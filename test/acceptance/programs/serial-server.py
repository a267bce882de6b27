"""A single-threaded HTTP/1.1 server on the port in its argument. Its first three responses are 503."""

import itertools
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

requests = itertools.count(1)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.send_response(200 if next(requests) > 3 else 503)
        self.send_header("Content-Length", "0")
        self.end_headers()


server = HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
print("listening", flush=True)
server.serve_forever()
