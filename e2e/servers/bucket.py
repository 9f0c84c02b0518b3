#!/usr/bin/env python3
"""Changes the bucket of a server that start.sh runs, given the variables in DIR/env.

    bucket.py create        creates the bucket
    bucket.py write FILE    applies a JSON object of keys and contents; null deletes

It shares no code with Dragnet's client, so the two cannot agree on a wrong encoding.
"""

import base64
import hashlib
import hmac
import http.client
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from email.utils import formatdate
from pathlib import Path
from urllib.parse import quote, urlsplit

BUCKET = "samples"
IS_AZURE = os.environ["BUCKET_URL"].startswith("az://")
ENDPOINT = urlsplit(
    os.environ["AZURE_STORAGE_ENDPOINT" if IS_AZURE else "AWS_ENDPOINT"]
)


def sign(key, text):
    return hmac.digest(key, text.encode(), "sha256")


def s3_headers(method, path, body):
    """Returns the headers of a request with AWS Signature Version 4."""
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    digest = hashlib.sha256(body).hexdigest()
    headers = {
        "host": ENDPOINT.netloc,
        "x-amz-content-sha256": digest,
        "x-amz-date": now,
    }
    names = ";".join(headers)
    lines = [f"{name}:{value}" for name, value in headers.items()]
    request = "\n".join([method, path, "", *lines, "", names, digest])
    scope = f"{now[:8]}/{os.environ['AWS_REGION']}/s3/aws4_request"
    key = f"AWS4{os.environ['AWS_SECRET_ACCESS_KEY']}".encode()
    for part in scope.split("/"):
        key = sign(key, part)
    request_digest = hashlib.sha256(request.encode()).hexdigest()
    signature = sign(key, f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{request_digest}").hex()
    headers["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={os.environ['AWS_ACCESS_KEY_ID']}/{scope}, "
        f"SignedHeaders={names}, Signature={signature}"
    )
    return headers


def azure_headers(method, target, body):
    """Returns the headers of a request with Azure's Shared Key authorization."""
    account = ENDPOINT.path.strip("/")
    headers = {
        "x-ms-blob-type": "BlockBlob",
        "x-ms-date": formatdate(usegmt=True),
        "x-ms-version": "2023-11-03",
    }
    # Of the 11 standard headers that are signed, only Content-Length is sent.
    standard = ["", "", str(len(body) or ""), *[""] * 8]
    lines = [f"{name}:{value}" for name, value in headers.items()]
    resource = f"/{account}{target}".replace("?", "\n").replace("=", ":")
    key = base64.b64decode(os.environ["AZURE_STORAGE_ACCOUNT_KEY"])
    signature = sign(key, "\n".join([method, *standard, *lines, resource]))
    headers["authorization"] = (
        f"SharedKey {account}:{base64.b64encode(signature).decode()}"
    )
    return headers


def send(method, suffix, body=b""):
    target = f"{ENDPOINT.path}/{BUCKET}{suffix}"
    headers = (azure_headers if IS_AZURE else s3_headers)(method, target, body)
    connection = http.client.HTTPConnection(ENDPOINT.netloc, timeout=60)
    connection.request(method, target, body, headers)
    response = connection.getresponse()
    text = response.read()
    connection.close()
    if response.status >= 300:
        sys.exit(f"{method} {target} failed with status {response.status}: {text}")


def write(key, content):
    if content is None:
        send("DELETE", f"/{quote(key)}")
    else:
        send("PUT", f"/{quote(key)}", content.encode())


match sys.argv[1:]:
    case ["create"]:
        send("PUT", "?restype=container" if IS_AZURE else "")
    case ["write", file]:
        objects = json.loads(Path(file).read_bytes())
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(write, objects, objects.values()))
    case _:
        sys.exit(__doc__)
