"""A Celery application whose locks expire."""

import celery
import losing

app = celery.Celery()
app.task(name="job")(losing.job)
