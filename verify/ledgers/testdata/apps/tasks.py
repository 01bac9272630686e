"""Celery's application. The module invoices is copied from the manual."""

import celery

app = celery.Celery("tasks", include=["invoices"])
