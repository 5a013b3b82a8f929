"""`import votesync` in real servers, which `make long` installs: every record arrives, also from recycled processes."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from json import loads
from pathlib import Path

import pytest

import votesync
from tests.support.ports import free_port, listens
from tests.support.waiting import LIMIT, until
from votesync_cli import Cluster

pytestmark = pytest.mark.long

BIN = Path(sys.executable).parent
REQUESTS = 12
RECORDS = 20  # of each request or task

SITE = f"""
import logging, sys, votesync
from django.conf import settings
from django.db import connection
from django.http import HttpResponse
from django.urls import path

settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["*"],
    DATABASES={{"default": {{"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}}},
    LOGGING={{
        "version": 1,
        "disable_existing_loggers": False,
        "handlers": {{"log": {{"class": "votesync.LogHandler"}}}},
        "loggers": {{"site": {{"handlers": ["log"], "level": "INFO"}}}},
    }},
)
logger = logging.getLogger("site")
log = votesync.open()

def view(request, number):
    log.append(f"append {{number}}")
    for record in range({RECORDS}):
        logger.info("record %d %d", number, record)
    log.post(f"post {{number}}")
    if not {{"gevent", "--preload"}} <= set(sys.argv):  # Django's connections do not work if it is loaded before gevent
        connection.cursor().execute("SELECT 1")
    return HttpResponse("done")

urlpatterns = [path("<int:number>", view)]

from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
django_asgi, application = get_asgi_application(), get_wsgi_application()

async def asgi(scope, receive, send):
    if scope["type"] != "lifespan":
        return await django_asgi(scope, receive, send)
    await receive()
    await send({{"type": "lifespan.startup.complete"}})
    await receive()
    log.close()  # uvicorn ends by SIGTERM
    await send({{"type": "lifespan.shutdown.complete"}})

logger.info("loaded")
log.append("loaded")
"""

GUNICORN = "gunicorn --bind 127.0.0.1:{port} --workers 2 --no-control-socket shop"
UWSGI = "uwsgi --http-socket 127.0.0.1:{port} --module shop --virtualenv {venv} --master --processes 2 --die-on-term"
SERVERS = {
    "gunicorn sync": f"{GUNICORN} --preload --max-requests 3",
    "gunicorn threads": f"{GUNICORN} --threads 4",
    "gunicorn gevent": f"{GUNICORN} --worker-class gevent",
    "gunicorn gevent preload": f"{GUNICORN} --worker-class gevent --preload",
    # If uWSGI gets SIGTERM while it delays a new worker, it starts that worker anyway and waits for it for ever.
    "uwsgi": f"{UWSGI} --max-requests 3 --min-worker-lifetime 0 --forkbomb-delay 0",
    "uwsgi threads": f"{UWSGI} --threads 4",
    "uvicorn": "uvicorn --port {port} --workers 2 shop:asgi",
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(1, directory=tmp_path_factory.mktemp("log") / "servers") as cluster:
        yield cluster


@pytest.fixture
def new_texts(cluster):
    """Returns the texts that were written since the test began."""
    log = votesync.open(cluster.directory)
    before = len([*log.read()])
    return lambda: [entry.text for entry in log.read()][before:]


@contextlib.contextmanager
def running(command, directory, where):
    """Run a server, and stop it with SIGTERM."""
    program, *arguments = command.split()
    if not (BIN / program).exists():
        pytest.skip(f"{program} is not installed: pip install --requirement requirements-servers.txt")
    environment = {**os.environ, "VOTESYNC": str(where)}
    with (directory / "server.log").open("w") as output:
        server = subprocess.Popen(
            [BIN / program, *arguments], cwd=directory, env=environment, stdout=output, stderr=output, start_new_session=True
        )
    try:
        yield server
        server.terminate()
        server.wait(LIMIT)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(server.pid, signal.SIGKILL)
        server.wait()
        print((directory / "server.log").read_text())


def assert_all_records(texts):
    for number in range(REQUESTS):
        own = [text for text in texts if text.startswith(f"record {number} ")]
        assert own == [f"record {number} {record}" for record in range(RECORDS)]


@pytest.mark.parametrize("server", SERVERS)
def test_django_loses_nothing_in_a_web_server(cluster, new_texts, tmp_path, server):
    pytest.importorskip("django")
    (tmp_path / "shop.py").write_text(SITE)
    port = free_port()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def get(number):
        with opener.open(f"http://127.0.0.1:{port}/{number}", timeout=LIMIT) as response:
            return response.read()

    # A compose file is looked up by the command line, as a cluster on Docker is.
    where = cluster.directory / "compose.yml" if server == "uwsgi" else cluster.directory
    with running(SERVERS[server].format(port=port, venv=sys.prefix), tmp_path, where) as process:
        until(lambda: listens(port) or process.poll() is not None, "the server to listen")
        with ThreadPoolExecutor(4) as pool:
            assert set(pool.map(get, range(REQUESTS))) == {b"done"}
        if server.startswith("uwsgi"):  # it runs no exit hooks in a worker that is still in a request
            until(lambda: (tmp_path / "server.log").read_text().count("GET /") == REQUESTS, "the end of the requests")
    texts = new_texts()
    assert_all_records(texts)
    assert texts.count("loaded") >= 2
    for call in ("append", "post"):
        assert sorted(text for text in texts if text.startswith(call)) == sorted(f"{call} {n}" for n in range(REQUESTS))
    assert "may be lost" not in (tmp_path / "server.log").read_text()
    assert not cluster.verify().failed


def test_celery_loses_nothing_when_it_recycles_its_workers(cluster, new_texts, tmp_path):
    (tmp_path / "queue").mkdir()
    (tmp_path / "jobs.py").write_text(f"""
import logging, pathlib, celery, votesync
app = celery.Celery("jobs", broker="filesystem://")
app.conf.broker_transport_options = {{"data_folder_in": "queue", "data_folder_out": "queue", "polling_interval": 0.1}}
logger = logging.getLogger("jobs")
logger.propagate = False
logger.addHandler(votesync.LogHandler())

@app.task
def job(number):
    for record in range({RECORDS}):
        logger.warning("record %d %d", number, record)
    pathlib.Path(f"{{number}}.done").touch()

for number in range({REQUESTS}):
    app.send_task("jobs.job", (number,))
""")
    options = "--concurrency 3 --max-tasks-per-child 1 --without-mingle --without-gossip"
    with running(f"celery --app jobs worker {options}", tmp_path, cluster.directory) as process:
        until(lambda: len([*tmp_path.glob("*.done")]) == REQUESTS or process.poll() is not None, "all tasks")
    assert_all_records(new_texts())


@pytest.mark.parametrize("kind", ["Worker", "SpawnWorker"])
def test_rq_loses_nothing_although_each_job_ends_with_os_exit(cluster, new_texts, tmp_path, kind):
    rq = pytest.importorskip("rq")
    redis = pytest.importorskip("redis")
    if not shutil.which("redis-server"):
        pytest.skip("redis-server is not installed")
    (tmp_path / "jobs.py").write_text(f"""
import logging, votesync
logger = logging.getLogger("jobs")
logger.addHandler(votesync.LogHandler())

def job(number):
    for record in range({RECORDS}):
        logger.warning("record %d %d", number, record)
    with votesync.open() as log:
        log.post("posted")
""")
    port = free_port()
    with subprocess.Popen(["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""], cwd=tmp_path) as server:
        try:
            until(lambda: listens(port), "Redis to listen")
            with redis.Redis("127.0.0.1", port) as connection:
                for number in range(REQUESTS):
                    rq.Queue(connection=connection).enqueue("jobs.job", number)
            command = f"rq worker --burst --worker-class rq.worker.{kind} --url redis://127.0.0.1:{port}"
            with running(command, tmp_path, cluster.directory) as worker:
                worker.wait(LIMIT)
        finally:
            server.terminate()
    assert_all_records(new_texts())
    assert new_texts().count("posted") == REQUESTS


@pytest.mark.parametrize("enqueue", [False, True])
def test_the_json_records_of_loguru_stay_json(cluster, new_texts, enqueue):
    pytest.importorskip("loguru")
    program = f"""
import votesync
from loguru import logger
logger.remove()
logger.add(votesync.LogHandler(), serialize=True, enqueue={enqueue})
for number in range(100):
    logger.info("two\\nlines\\x85 {{}}", number)
logger.info("begin" + "x" * 50_000 + "end")
"""
    subprocess.run([sys.executable, "-c", program], cwd=cluster.directory, timeout=LIMIT, check=True)
    *short, long = [loads(text)["record"]["message"] for text in new_texts()]
    assert short == [f"two\nlines\x85 {number}" for number in range(100)]
    assert (long[:6], long[-4:]) == ("beginx", "xend")


def test_a_signal_handler_may_log_under_gevent(cluster, new_texts):
    """It runs in gevent's hub, which must never wait."""
    pytest.importorskip("gevent")
    program = """
from gevent import monkey; monkey.patch_all()
import logging, signal, time, votesync
logging.getLogger().addHandler(votesync.LogHandler())
handled = []
signal.signal(signal.SIGALRM, lambda *_: handled.append(logging.warning("from the hub")))
signal.setitimer(signal.ITIMER_REAL, 0.05)
while not handled:
    time.sleep(0.1)
"""
    done = subprocess.run([sys.executable, "-c", program], cwd=cluster.directory, timeout=LIMIT, capture_output=True)
    assert (done.returncode, done.stderr, new_texts()) == (0, b"", ["from the hub"])
