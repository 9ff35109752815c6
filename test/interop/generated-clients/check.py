"""Tests the generated Python client, and the modules of docs/other-languages.md beside it."""
import os
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from io import BytesIO
from unittest.mock import patch

import httpx
from lock import lock
from quorate_client import AuthenticatedClient
from quorate_client import models as m
from quorate_client.api.functions import call_function
from quorate_client.api.health import get_health
from quorate_client.api.kv import delete_key, get_key, increment, list_keys, put_key, transact
from quorate_client.api.leases import get_lease, grant_lease, renew_lease, revoke_lease
from quorate_client.types import File
from store import StoreError, call, client, write
from watch import watch


def put(key, value, **options):
    return write(put_key, key, body=File(value), **options)


def get(key):
    return call(get_key, key).payload.read()


class GeneratedClient(unittest.TestCase):
    def test_any_bytes_under_any_key(self):
        for key in ["py/a b+c%2F?#é", "py/../x", "/py//"]:
            for value in [b"", bytes(range(256))]:
                put_key.sync(key, client=client, body=File(BytesIO(value)))
                self.assertEqual(get(key), value)
            self.assertEqual([entry.key for entry in call(list_keys, prefix=key).kvs], [key])
            self.assertEqual(write(delete_key, key).deleted, 1)
            self.assertEqual(get_key.sync(key, client=client).status, 404)

    def test_pages(self):
        for name in "abc":
            put(f"pages/{name}", name.encode())
        first = call(list_keys, prefix="pages/", limit=2, keys_only=False)
        second = call(list_keys, prefix="pages/", cursor=first.cursor)
        self.assertEqual([entry.value for entry in first.kvs + second.kvs], ["a", "b", "c"])
        self.assertEqual([first.more, second.more], [True, False])

    def test_conditions(self):
        created = put("guarded", b"old", if_none_match="*")
        swap = m.Transaction(
            if_=[m.Condition(key="guarded", target=m.ConditionTarget.MOD, value=created.revision)],
            do=[m.Operation(put=m.PutOperation(key="guarded", value="new", previous=True))],
            else_=[m.Operation(get=m.GetOperation(key="guarded"))],
        )
        self.assertEqual(write(transact, body=swap).results[0].put.previous.value, "old")
        self.assertEqual(write(transact, body=swap).results[0].get.kvs[0].value, "new")
        with self.assertRaises(StoreError) as refused:
            put("guarded", b"late", if_match=f'"{created.revision}"')
        self.assertEqual(refused.exception.problem.current.value, "new")

    def test_leases(self):
        lease = write(grant_lease, body=m.LeaseOptions(ttl=60))
        put("leased", b"", lease=lease.id)
        self.assertEqual(call(renew_lease, lease.id).ttl, 60)
        self.assertEqual(call(get_lease, lease.id, keys=True).keys[0].key, "leased")
        write(revoke_lease, lease.id)
        self.assertEqual(get_key.sync("leased", client=client).status, 404)

    def test_functions(self):
        self.assertEqual(write(call_function, "transfer", body=["ada", "bob", 10]).result, 90)

    def test_health_and_a_wrong_token(self):
        self.assertTrue(call(get_health).healthy)
        with AuthenticatedClient(os.environ["EDGE"], "wrong") as stranger:
            self.assertEqual(get_health.sync(client=stranger).status, 401)


class Page(unittest.TestCase):
    def test_a_write_whose_response_is_lost_applies_once(self):
        seen = []

        def drop_every_other(response):
            seen.append(response.status_code)
            if len(seen) % 2 == 1:
                raise httpx.ReadError("dropped")

        with patch.dict(client.get_httpx_client().event_hooks, response=[drop_every_other]):
            put("lossy", b"10", if_none_match="*")
            self.assertEqual(write(increment, key="lossy").value, "11")
        self.assertEqual(seen, [201, 201, 200, 200])
        self.assertEqual(get("lossy"), b"11")

    def test_a_watch_resumes_without_gap_or_repetition(self):
        values = ["one\n\n", "two\u2028: \x85"]
        iter_text = httpx.Response.iter_text

        def until_first_put(response):
            received = ""
            for character in iter_text(response, 1):
                yield character
                received += character
                if "event: put" in received and received.endswith("\n\n"):
                    raise httpx.ReadError("dropped")

        with patch.object(httpx.Response, "iter_text", until_first_put):
            changes = watch(key="watched")
            next(changes)
            for value in values:
                put("watched", value.encode())
            puts = (data["value"] for event, data in changes if event == "put")
            self.assertEqual([next(puts), next(puts)], values)

    def test_a_refused_watch_raises(self):
        self.assertRaises(StoreError, next, watch(key=""))

    def test_the_lock_excludes_for_longer_than_its_ttl_and_fences(self):
        def count(seconds):
            with lock("locks/count", ttl=5) as held:
                before = int(get("count"))
                time.sleep(seconds)
                put("count", str(before + 1).encode())
                self.assertTrue(write(transact, body=m.Transaction(if_=[held])).succeeded)
            self.assertFalse(write(transact, body=m.Transaction(if_=[held])).succeeded)

        put("count", b"0")
        with ThreadPoolExecutor(3) as threads:
            list(threads.map(count, [6.5, 0.1, 0.1]))
        self.assertEqual(get("count"), b"3")


unittest.main()
