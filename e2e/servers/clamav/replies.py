#!/usr/bin/env python3
"""Sends raw clamd requests, and prints a JSON object of the requests and their replies.

    replies.py UNIX_SOCKET DIR REQUEST...

Each request has its own connection. In a request, DIR/ stands for the directory,
<chunks FILE> for a file as a stream, and <fd FILE> for its descriptor. <wait> waits
for a reply. In replies, descriptors have no numbers. Both use ~ for a NUL byte.
"""

import json
import re
import socket
import sys
from contextlib import suppress
from pathlib import Path

address, directory, *requests = sys.argv[1:]


def send(connection, part):
    match part.strip("<>").split():
        case ["chunks", name]:
            content = Path(directory, name).read_bytes()
            chunk = len(content).to_bytes(4, "big") + content if content else b""
            connection.sendall(chunk + bytes(4))
        case ["fd", name]:
            with Path(directory, name).open() as file:
                socket.send_fds(connection, [b"\0"], [file.fileno()])
        case ["wait"]:
            connection.recv(1, socket.MSG_PEEK)
        case _:
            text = part.replace("~", "\0").replace("DIR/", f"{directory}/")
            connection.sendall(text.encode())


def exchange(request):
    reply = b""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(60)
        connection.connect(address)
        # A server may close the connection before it has read a refused request.
        with suppress(ConnectionError):
            for part in re.findall("<.*?>|[^<]+", request):
                send(connection, part)
        with suppress(ConnectionError):
            while data := connection.recv(4096):
                reply += data
    text = reply.decode().replace(directory, "DIR").replace("\0", "~")
    return re.sub(r"fd\[\d+\]", "fd[]", text)


print(json.dumps({request: exchange(request) for request in requests}))
