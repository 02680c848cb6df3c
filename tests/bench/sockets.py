"""WebSockets for measurements that only say hello.

serve PORT              agrees to every request for another protocol, and keeps the connections
open N ADDRESS HOST     opens N of them over HTTPS, prints `open`, and keeps them until it is stopped
"""

import resource
import selectors
import socket
import ssl
import sys

AGREED = b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n"
ASK = "GET / HTTP/1.1\r\nHost: {}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"


def serve(port):
    ready = selectors.DefaultSelector()
    listener = socket.create_server(("", port), backlog=4096)
    ready.register(listener, selectors.EVENT_READ)
    while True:
        for key, _ in ready.select():
            if key.fileobj is listener:
                connection = listener.accept()[0]
                ready.register(connection, selectors.EVENT_READ)
            elif key.fileobj.recv(4096):
                key.fileobj.sendall(AGREED)
            else:
                ready.unregister(key.fileobj)
                key.fileobj.close()


def keep_open(number, address, host):
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    kept = []
    while len(kept) < number:
        connection = socket.create_connection((address, 443))
        connection = context.wrap_socket(connection, server_hostname=host)
        connection.sendall(ASK.format(host).encode())
        answer = connection.recv(4096)
        if b" 101 " not in answer:
            sys.exit(f"no WebSocket: {answer.decode()}")
        kept.append(connection)
    print("open", flush=True)
    selectors.DefaultSelector().select()


def main():
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    if sys.argv[1] == "serve":
        serve(int(sys.argv[2]))
    else:
        keep_open(int(sys.argv[2]), sys.argv[3], sys.argv[4])


if __name__ == "__main__":
    main()
