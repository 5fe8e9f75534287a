"""A proxy between the Python client and a master, which records requests and can lose responses."""

import http.server
import json
import threading

import quorate
from serving import PATIENT


class Relay(http.server.ThreadingHTTPServer):
    """Passes requests on to a master. After each, `loses(route, request)` says whether the answer gets lost."""

    def __init__(self, master, loses=lambda route, request: False):
        super().__init__(("127.0.0.1", 0), Relayed)
        self.master, self.loses = master, loses
        self.connections = 0
        self.requests = []
        self.client = quorate.Client(f"127.0.0.1:{self.server_port}", patience=PATIENT)
        threading.Thread(target=self.serve_forever, args=[0.01]).start()

    def ids(self):
        return [request["request_id"] for request in self.requests if "request_id" in request]

    def __exit__(self, *_):
        self.client.close()
        self.shutdown()
        self.server_close()


class Relayed(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def setup(self):
        super().setup()
        self.server.connections += 1

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        status, answer = self.server.master.request(self.path, body or None)

        request = json.loads(body or "{}")
        self.server.requests.append(request)
        if self.server.loses(self.path[1:], request):
            self.close_connection = True
            return

        self.send_response_only(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(answer.encode())))
        self.end_headers()
        self.wfile.write(answer.encode())

    do_GET = do_POST
