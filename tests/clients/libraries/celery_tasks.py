"""Celery: `celery -A celery_tasks worker`."""

import os

import record
from celery import Celery

URLS = os.environ["ANEL_URLS"].split()

app = Celery(broker=";".join(URLS), backend=URLS[0])
if record.REDELIVERY_S:
    app.conf.broker_transport_options = {"visibility_timeout": record.REDELIVERY_S}


@app.task(autoretry_for=(RuntimeError,), retry_backoff=1, max_retries=3)
def work(number: int) -> None:
    record.do(number)


def send(number: int) -> None:
    work.apply_async((number,), countdown=record.DELAY_S if record.is_delayed(number) else None)
