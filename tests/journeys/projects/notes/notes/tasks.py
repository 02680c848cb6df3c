from redis import Redis
from rq import Queue, Worker

from .models import Note

QUEUE = Queue(connection=Redis("redis"))


def store(text: str) -> None:
    Note.objects.create(text=text)


def work() -> None:
    Worker([QUEUE], connection=QUEUE.connection).work()
