"""Runs the recipes of docs/python/messages.md in several processes, with failures and crashes."""

import http.client
import json
import os
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

import pytest
import wsproto
from wsproto import events

import recipes
import redlatch
import shop
from golang import REPOSITORY
from recipes import running, serving
from support import command, is_held, until

pytestmark = pytest.mark.proof

PAGE = (REPOSITORY / "docs/python/messages.md").read_text(encoding="utf-8")

SHOP = """
def work(event):
    record(event)
    with contextlib.suppress(FileNotFoundError):
        Path(f"{event}.failure").unlink()
        raise ConnectionError("the database is restarting")
    record(f"{event}.done")

def verified_event(request):
    return request.json

def handle_event(event):
    work("event")

def user_id(request):
    return request.headers["User"]

def create_order(order):
    work("order")
    return {"number": len(recorded("order.done")), "receipt": PAGE}

def reply(chat_id, text):
    work(f"reply-{text}")

def geocode(address):
    work("geocode")

def send_code(user_id):
    work("code")
"""

# By default, Celery takes 10 to 15 s to redeliver the task of a killed worker.
CELERY_SETTINGS = """
from celery.concurrency.asynpool import AsynPool

AsynPool.timers = property(lambda pool: {{pool.maintain_pool: 0.1}})
app.conf.update(task_default_queue={queue!r}, worker_lost_wait=0.1)
"""

ROUTES = """
from channels.routing import URLRouter
from consumers import Room
from django.conf import settings
from django.urls import path

settings.configure()
app = URLRouter([path("rooms/<int:room_id>", Room.as_asgi())])
"""

GUNICORN = "gunicorn --workers 3 --timeout 0 --no-control-socket --bind fd://{fd} "


@pytest.fixture(autouse=True)
def files(project, monkeypatch, private_redis_url):
    recipes.write_files(PAGE)
    recipes.append("shop.py", SHOP)
    for variable in "RESPONSES_URL", "MESSAGES_URL", "CELERY_BROKER_URL":
        monkeypatch.setenv(variable, private_redis_url)


@pytest.fixture
def run(start):
    """A function that starts a program in the project's directory."""
    directory = os.getcwd()
    prelude = f"os.chdir({directory!r}); sys.path.insert(0, {directory!r})\n"
    return lambda source: start(prelude + source)


def fail_next(event):
    Path(f"{event}.failure").touch()


@contextmanager
def crashing(event):
    """Kill the process that the block makes reach the event."""
    earlier = len(shop.recorded(event))
    with shop.blocked(event):
        yield
        until(lambda: len(shop.recorded(event)) > earlier)
        os.kill(shop.recorded(event)[-1], signal.SIGKILL)


def post(port, path, body, **headers):
    """Return the status and the body of a response. Like a client, it retries after a 503."""
    while True:
        with closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
            headers["Content-Type"] = "application/json"
            connection.request("POST", path, json.dumps(body), headers)
            response = connection.getresponse()
            if response.status != 503:
                return response.status, response.read()


def test_webhook_is_handled_once_after_a_failure_and_a_crash():
    def deliver(_=None):
        return post(port, "/webhooks", {"id": "evt 1/"})[0]

    with ThreadPoolExecutor(6) as pool, serving(GUNICORN + "webhooks:app") as port:
        fail_next("event")
        assert deliver() == 500
        with crashing("event"):
            crashed = pool.submit(deliver)
        assert isinstance(crashed.exception(), ConnectionError)
        with shop.blocked("event"):
            statuses = pool.map(deliver, range(6))
            until(lambda: redlatch.who("webhooks/" + redlatch.escape("evt 1/")).waiters)
        assert {*statuses, deliver()} == {204}
    assert (len(shop.recorded("event")), len(shop.recorded("event.done"))) == (3, 1)


def test_response_is_replayed_only_for_the_same_request():
    def order(item="book", user="7"):
        return post(port, "/orders", {"item": item}, **{"Idempotency-Key": "a/", "User": user})

    with ThreadPoolExecutor(6) as pool, serving(GUNICORN + "orders_api:app") as port:
        fail_next("order")
        assert order()[0] == 500
        with crashing("order"):
            crashed = pool.submit(order)
        assert isinstance(crashed.exception(), ConnectionError)
        with shop.blocked("order"):
            repeated = pool.map(order, ["book"] * 6)
            until(lambda: redlatch.who("requests/7/" + redlatch.escape("a/")).waiters)
        [(status, body)] = {*repeated, order()}
        assert (status, json.loads(body)) == (201, {"number": 1, "receipt": shop.PAGE})
        assert order(item="pen")[0] == 422
        assert json.loads(order(user="8")[1])["number"] == 2


def test_burst_gets_one_reply_to_its_newest_message(run, name):
    def send(*texts):
        run(f"import replies\nfor text in {texts}: replies.on_message(1, text)").finish()

    recipes.append("tasks.py", CELERY_SETTINGS.format(queue=name))
    recipes.append("replies.py", "app.Task.after_return = lambda *_: shop.record('task ended')")
    send("a", "b")
    send("c")
    worker = "celery --app tasks worker --include replies -c 2 --without-mingle --without-gossip"
    with ExitStack() as stack:
        with crashing("reply-c"):
            stack.enter_context(running(worker))
            fail_next("reply-c")
        until(lambda: len(shop.recorded("task ended")) >= 3 and shop.recorded("reply-c.done"))
        assert (len(shop.recorded("reply-c")), len(shop.recorded("reply-c.done"))) == (3, 1)
        assert not shop.recorded("reply-a") + shop.recorded("reply-b")

        with shop.blocked("reply-slow"):
            send("slow")
            until(lambda: shop.recorded("reply-slow"))
            send("later")
            until(lambda: redlatch.who("replies/1").waiters)
            assert not shop.recorded("reply-later")
        until(lambda: shop.recorded("reply-later.done"))


GEOCODER = """
import contextlib, geocoding
say(redlatch.who("rates/geocoder").state)
input()
for _ in range(5):
    with contextlib.suppress(ConnectionError):
        geocoding.geocode("here")
"""


def test_calls_of_all_processes_keep_the_rate(run):
    clients = [run(GEOCODER) for _ in range(4)]
    assert {client.read() for client in clients} == {"free"}
    began = time.monotonic()
    with crashing("geocode"):
        clients.pop().proceed()
    fail_next("geocode")
    for client in clients:
        client.proceed()
    while len(calls := shop.recorded("geocode")) < 16:
        assert len(calls) <= 1 + 5 * (time.monotonic() - began)
        time.sleep(0.01)
    assert time.monotonic() - began >= 15 / 5
    assert [client.finish() for client in clients] == [[]] * 3


def test_three_codes_are_sent_in_an_hour(run):
    with crashing("code"):
        run("import codes; codes.send_code(7)")
    fail_next("code")
    assert run("import codes; codes.send_code(7)").wait() == 1
    clients = [run("import codes; say(codes.send_code(7))") for _ in range(4)]
    assert sorted(client.read() for client in clients) == ["False", "False", "False", "True"]
    assert run("import codes; say(codes.send_code(8))").read() == "True"


JOB = """
from gpus import free_gpu
with free_gpu() as gpu:
    say(gpu)
    input()
    raise redlatch.LockHeld("about another lock")
"""


def test_each_job_learns_its_own_gpu(run):
    def queue_job():
        job = run(JOB)
        until(lambda: redlatch.who(f"gpus/{socket.gethostname()}").waiters)
        return job

    failing, crashed = run(JOB), run(JOB)
    gpus = {failing: failing.read(), crashed: crashed.read()}
    assert sorted(gpus.values()) == ["0", "1"]

    job = queue_job()
    failing.proceed()
    assert (job.read(), failing.wait()) == (gpus[failing], 1)

    job = queue_job()
    crashed.kill()
    assert job.read() == gpus[crashed]


class Websocket:
    """A client that has requested a connection to room 1."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port))
        self._protocol = wsproto.WSConnection(wsproto.ConnectionType.CLIENT)
        self._send(events.Request("127.0.0.1", "/rooms/1"))
        self.accepted = isinstance(self.receive(), events.AcceptConnection)

    def _send(self, event):
        self.socket.sendall(self._protocol.send(event))

    def receive(self):
        """Return the next event other than a ping, or None if the server has disconnected."""
        with suppress(ConnectionError):
            while data := self.socket.recv(65536):
                self._protocol.receive_data(data)
                for event in self._protocol.events():
                    if not isinstance(event, events.Ping):
                        return event
        return None

    def echoes(self, text):
        self._send(events.TextMessage(text))
        return getattr(self.receive(), "data", None) == text


def test_lock_ends_with_the_websocket():
    def connect(port):
        websocket = Websocket(port)
        stack.callback(websocket.socket.close)
        return websocket

    def occupy(port, other_port):
        until(lambda: redlatch.who("rooms/1").state == "free")
        websocket = connect(port)
        assert websocket.accepted and websocket.echoes("1")
        assert not connect(other_port).accepted
        return websocket

    recipes.write("routes.py", ROUTES)
    server = "uvicorn --lifespan off --fd {fd} routes:app"
    with ExitStack() as stack, serving(server) as first, serving(server) as second:
        occupy(first, second).socket.close()
        assert not occupy(second, first).echoes("not JSON")

        websocket = occupy(first, second)
        command("break", "rooms/1", "--now", "--yes", "--reason", "test")
        assert isinstance(websocket.receive(), events.CloseConnection)

        occupy(first, second)
        os.kill(redlatch.who("rooms/1").holders[0].pid, signal.SIGKILL)
        until(lambda: not is_held("rooms/1"))
        assert connect(second).accepted
