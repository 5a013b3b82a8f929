"""Four workers, forked as gunicorn does it, write their log records to one file: run it next to `votesync up`."""

import logging
import os

import votesync

logging.basicConfig(level=logging.INFO, format="%(process)d %(levelname)s %(message)s", handlers=[votesync.LogHandler()])


def work(worker: int) -> None:
    """Serve some requests."""
    for request in range(100):
        logging.info("worker %d served request %d", worker, request)
    logging.shutdown()  # `os._exit` would drop the records that an outage has left in the queue


logging.info("the master forks its workers")
workers = []
for number in range(4):
    child = os.fork()
    if not child:
        work(number)
        os._exit(0)
    workers.append(child)
for child in workers:
    os.waitpid(child, 0)
logging.info("all workers are done")
