"""A Docker volume plugin. Its volumes are folders that all hosts of the lab see, as they see a file server.

usage: nas.py SOCKET FOLDER
"""

import json
import os
import sys
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingMixIn, UnixStreamServer

socket, folder = sys.argv[1:]
# As with most plugins, each host has to create a volume before it can mount it.
created = set()


def answer(call, name):
    volume = {"Name": name, "Mountpoint": os.path.join(folder, name)}
    match call:
        case "/Plugin.Activate":
            return {"Implements": ["VolumeDriver"]}
        case "/VolumeDriver.Capabilities":
            return {"Capabilities": {"Scope": "local"}}
        case "/VolumeDriver.Create":
            os.makedirs(volume["Mountpoint"], exist_ok=True)
            created.add(name)
        case "/VolumeDriver.Remove":
            created.discard(name)
        case "/VolumeDriver.List":
            return {"Volumes": [{"Name": name} for name in created]}
        case "/VolumeDriver.Get":
            return {"Volume": volume} if name in created else {"Err": "no such volume"}
        case "/VolumeDriver.Path" | "/VolumeDriver.Mount":
            return {"Mountpoint": volume["Mountpoint"]}
    return {}


class Plugin(BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or b"{}")
        body = json.dumps(answer(self.path, (request or {}).get("Name", ""))).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/vnd.docker.plugins.v1.2+json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *words):
        pass


class Server(ThreadingMixIn, UnixStreamServer):
    daemon_threads = True


os.makedirs(os.path.dirname(socket), exist_ok=True)
Server(socket, Plugin).serve_forever()
