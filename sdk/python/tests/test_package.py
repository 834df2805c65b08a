"""Python-specific tests. ../../conformance runs them with SEATKEEPER_ADDR set to a cluster."""

import asyncio
import gc
import json
import multiprocessing
import os
import pickle
import shutil
import subprocess
import sys
import tempfile
import unittest
import warnings
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from pathlib import Path
from urllib.request import urlopen

import seatkeeper
from seatkeeper import SeatkeeperError, State, aio


def take_and_return(_: int = 0) -> int:
    with seatkeeper.checkout("many") as seat:
        seat.ensure_valid()
        return seat.details().lease_id


class Blocking(unittest.TestCase):
    def test_a_thousand_checkouts_from_32_threads(self) -> None:
        with ThreadPoolExecutor(32) as pool:
            self.assertEqual(len(set(pool.map(take_and_return, range(1000)))), 1000)

    def test_a_forked_child_is_refused_and_a_spawned_one_is_not(self) -> None:
        with seatkeeper.checkout("many") as seat:
            with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
                error = pool.submit(take_and_return).exception()
            assert isinstance(error, SeatkeeperError)
            self.assertEqual(error.reason, "after_fork")
            with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
                self.assertNotEqual(pool.submit(take_and_return).result(), seat.details().lease_id)
            self.assertRaises(TypeError, pickle.dumps, seat)

    def test_an_unreferenced_seat_warns_and_stays_in_use(self) -> None:
        with seatkeeper.Session() as session:
            with self.assertWarnsRegex(ResourceWarning, "unclosed seat of 'single'"):
                session.checkout("single")
                gc.collect()
            self.assertRaises(seatkeeper.NoSeatsError, seatkeeper.checkout, "single")
        with self.assertWarnsRegex(ResourceWarning, "unclosed seat of 'many'"):
            lease_id = seatkeeper.checkout("many").details().lease_id
            gc.collect()
        node = os.environ["SEATKEEPER_ADDR"].split(",")[0]
        with urlopen(f"http://{node}/v1/leases") as response:
            self.assertIn(str(lease_id), [lease["id"] for lease in json.load(response)["leases"]])

    def test_a_closed_or_denied_seat_does_not_warn(self) -> None:
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            take_and_return()
            self.assertRaises(seatkeeper.NoFeatureError, seatkeeper.checkout, "nothing")
            with seatkeeper.Session() as session:
                seat = session.checkout("many")
            del seat
            gc.collect()
        self.assertEqual(caught, [])

    def test_reasons_have_their_classes(self) -> None:
        self.assertRaises(seatkeeper.NoFeatureError, seatkeeper.checkout, "nothing")
        with seatkeeper.checkout("single", wait=float("inf")):
            self.assertRaises(seatkeeper.NoSeatsError, seatkeeper.checkout, "single", wait=0.01)

    def test_bad_arguments_take_no_seat(self) -> None:
        cases: list[dict[str, object]] = [
            {"count": 2**32 + 1},
            {"wait": -1},
            {"vendor_keys": []},
            {"vendor_keys": None},
            {"vendor_keys": [""]},
            {"user": "\udcff"},
            {"serwers": "x"},
        ]
        for arguments in cases:
            with self.subTest(arguments):
                with self.assertRaises(SeatkeeperError) as caught:
                    seatkeeper.checkout("many", **arguments)  # type: ignore[arg-type]
                self.assertEqual(caught.exception.reason, "invalid")


class WithoutTheLibrary(unittest.TestCase):
    def test_the_error_is_a_seatkeeper_error_and_an_os_error(self) -> None:
        program = """if True:
            import pickle, seatkeeper
            try:
                seatkeeper.checkout("many")
            except seatkeeper.SeatkeeperError as caught:
                error = pickle.loads(pickle.dumps(caught))
                print(error.reason, isinstance(error, OSError), error.errno, error)
        """
        with tempfile.TemporaryDirectory() as bundle:
            package = Path(seatkeeper.__file__).parent
            without_library = shutil.ignore_patterns("libseatkeeper.*")
            shutil.copytree(package, Path(bundle, "seatkeeper"), ignore=without_library)
            output = subprocess.check_output([sys.executable, "-c", program], cwd=bundle, text=True)
        self.assertRegex(output, r"^system True None cannot load .*libseatkeeper\.so.*bundle")


class WithoutThePackage(unittest.TestCase):
    def test_urllib_is_served_by_every_node(self) -> None:
        for node in os.environ["SEATKEEPER_ADDR"].split(","):
            with urlopen(f"http://{node}/v1/checkout", b'{"feature":"many"}') as answer:
                session = json.load(answer)["session"]
            body = json.dumps({"session_id": session["id"], "session_secret": session["secret"]})
            with urlopen(f"http://{node}/v1/checkin", body.encode()) as answer:
                self.assertEqual(answer.status, 200)


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_a_cancelled_task_leaves_the_seat_to_the_next(self) -> None:
        async with aio.Session() as first, aio.Session() as second:
            async with aio.checkout("single") as seat:
                change = asyncio.create_task(seat.wait_for_change(State.LOST))
                self.assertIsNot(await change, State.LOST)
                with self.assertRaises(asyncio.TimeoutError):
                    await asyncio.wait_for(first.checkout("single", wait=3600), 0.2)
                waiting = asyncio.create_task(second.checkout("single", wait=3600))
                await seat.renew()
            self.assertIs(await seat.wait_for_change(State.LOST), State.LOST)
            self.assertTrue(await waiting)

    async def test_changes_and_waiting_end_with_the_seat(self) -> None:
        async with aio.checkout("many", reacquire=True) as seat:
            changes = seat.changes()
            self.assertIsNot(await anext(changes), State.LOST)
            self.assertTrue(await seat.wait_valid())
        self.assertEqual([state async for state in changes], [])
        self.assertFalse(await seat.wait_valid())

    async def test_a_block_that_does_not_name_its_seat_does_not_warn(self) -> None:
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            async with aio.checkout("many"):
                gc.collect()
        self.assertEqual(caught, [])

    async def test_borrow_and_return(self) -> None:
        async with aio.checkout("many") as seat:
            await seat.borrow(3600)
            self.assertTrue(seat.details().borrowed)
            await seat.return_borrowed()
            self.assertFalse(seat)


if __name__ == "__main__":
    unittest.main()
