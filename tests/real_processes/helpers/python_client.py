"""The steps that `tests/real_processes/http/python_client_test.ts` runs with the generated Python client.

The first argument names the step. The module `recipes` contains the code blocks of the manual's page.
"""

import importlib
import itertools
import re
import ssl
import sys
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import patch

from denamo_client.api.default import batch, explain_key, get_openapi
from denamo_client.models import Operation, OperationOp
from httpx import HTTPTransport, RemoteProtocolError, Response
from recipes import *

step, ca, user, password, *urls = sys.argv[1:]
clients = [connect(url, (user, password), ssl.create_default_context(cadata=ca)) for url in urls]
client = clients[0]
ORDERS = range(30)


def equal(actual, expected):
    assert actual == expected, f"{actual!r} is not {expected!r}"


def use_calls():
    for path, methods in get_openapi.sync(client=client).to_dict()["paths"].items():
        for method, operation in methods.items():
            name = re.sub("[A-Z]", lambda letter: "_" + letter[0].lower(), operation["operationId"])
            module = importlib.import_module(f"denamo_client.api.default.{name}")
            # A plan for members needs either `node` or `machine`, so neither is marked as required.
            needs_arguments = any(p.get("required") or p.get("name") == "machine" for p in operation["parameters"])
            if method == "get" and not needs_arguments and not name.startswith("follow"):
                expect(module.sync_detailed(client=client), 200)
    key, value = "{a/b} ?%é", bytes(range(256))
    expect(put_key.sync_detailed(key, client=client, body=File(BytesIO(value))), 204)
    equal(get_key.sync(key, client=client).payload.read(), value)
    equal(len(explain_key.sync(key, client=client).replicas), 3)
    [entry] = list_entries.sync(client=client, prefix="{a/b} ").entries
    equal((entry.key, b64decode(entry.values[0].value_base64)), (key, value))
    write(client, key, "new", x_denamo_context=entry.context)
    equal(read(client, key)[0], ["new"])
    equal([increment.sync("sum", client=client, amount=amount).sum_ for amount in (2**60, 1)], [2**60, 2**60 + 1])
    zset = {"zset": [["ann", 1.5], [{"base64": "/w=="}, "inf"]]}
    headers = {"content-type": "application/vnd.denamo.zset+json"}
    expect(client.get_httpx_client().put("/v1/keys/zset", json=zset, headers=headers), 204)
    [result] = batch.sync(client=client, body=[Operation(op=OperationOp.GET, key="zset")])
    equal(result.values[0].to_dict()["zset"], zset["zset"])


def use_board():
    boards = {name: [f"{name} {number}" for number in range(11)] for name in ["ann", "", "ann}:x", "ann%7D%3Ax"]}
    for name, titles in boards.items():
        for title in titles:
            add_task(client, name, title)
    for name, titles in boards.items():
        equal([task["title"] for _, task, _ in list_tasks(clients[1], name, page_size=4)], titles)
    for listed in list_tasks(client, "ann}:x"):
        claim = lambda worker: claim_task(clients[worker], *listed, worker)
        with ThreadPoolExecutor() as pool:
            claims = list(pool.map(claim, range(3)))
        equal(sum(claims), 1)
        equal(list(map(claim, range(3))), claims)
        delete_task(client, listed[0])
        equal(claim(claims.index(True)), False)
    equal(list(list_tasks(client, "ann}:x")), [])


def fill_carts():
    """The books are added over connections that lose every other answer. The first write of each cup is held up."""
    answers, writes = itertools.count(), itertools.count()
    send = HTTPTransport.handle_request

    def hold_up(transport, request):
        if request.method == "PUT" and next(writes) % 2 == 0:
            return Response(503, json={"error": {"code": "held-up", "message": "try again", "definite": True}})
        return send(transport, request)

    def lose_answer(_):
        if next(answers) % 2 == 0:
            raise RemoteProtocolError("the connection was closed")

    unlucky = connect(urls[0], (user, password), ssl.create_default_context(cadata=ca))
    unlucky.get_httpx_client().event_hooks = {"response": [lose_answer]}
    for order in ORDERS:
        add_item(unlucky, order, "1", "book")
        with patch.object(HTTPTransport, "handle_request", hold_up):
            add_item(client, order, "2", "cup")
    equal([list_items(client, order) for order in ORDERS], [["book", "cup"]] * len(ORDERS))


def add_to_carts():
    failed_reads = 0
    for order in ORDERS:
        key = f"cart:{order}"
        if retry(lambda: get_key.sync_detailed(key, client=client)).status_code == 503:
            failed_reads += 1
            _, headers = read(client, key, update=True)
            equal(headers["x-denamo-sloppy"], "true")
            context = headers["x-denamo-context"]
            refusal = retry(lambda: delete_key.sync(key, client=client, x_denamo_context=context))
            equal(refusal.error.code, "bad-context")
        add_item(clients[order % 3], order, "3", "pen")
        remove_item(client, order, "2")
    assert failed_reads > 0


def check_carts():
    equal([list_items(clients[-1], order) for order in ORDERS], [["book", "pen"]] * len(ORDERS))


def order_once():
    equal(check_out(client, 0, list_items(client, 0)), ["book", "pen"])
    # A late addition that has seen only the old cart becomes a sibling.
    write(client, "cart:0", {"2": "cup", "4": "ink"}, x_denamo_context="00")
    equal(list_items(client, 0), ["book", "ink", "pen"])
    equal(check_out(client, 0, list_items(client, 0)), ["book", "pen"])


globals()[step]()
