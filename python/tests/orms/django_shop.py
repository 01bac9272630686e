"""A Django project for the recipe in docs/python/orms.md that refreshes an object."""

import os
from collections.abc import Callable

import pymysql
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import models
from django.http import HttpRequest, HttpResponse
from django.urls import path
from django.utils.module_loading import import_string
from events import record
from sqlalchemy import make_url

View = Callable[[HttpRequest], HttpResponse]


def authenticate(view: View) -> View:
    def middleware(request: HttpRequest) -> HttpResponse:
        request.user = "ann"
        return view(request)

    return middleware


pymysql.install_as_MySQLdb()
url = make_url(os.environ["DATABASE_URL"])
OPTIONS = {
    "postgresql": {"pool": {"min_size": int(os.environ["POOL_SIZE"]), "timeout": 300}},
    "mysql": {"isolation_level": "repeatable read"},  # Django has no pool for MySQL
}
database = {
    "ENGINE": f"django.db.backends.{url.get_backend_name()}",
    "HOST": url.host,
    "PORT": url.port,
    "USER": url.username,
    "PASSWORD": url.password or "",
    "NAME": url.database,
    "OPTIONS": OPTIONS[url.get_backend_name()],
    "ATOMIC_REQUESTS": True,
}
settings.configure(
    SECRET_KEY="test",
    DEBUG=True,
    ROOT_URLCONF=__name__,
    MIDDLEWARE=[f"{__name__}.authenticate"],
    DATABASES={"default": database},
)
app = get_wsgi_application()


class Wallet(models.Model):
    owner = models.TextField()
    balance = models.IntegerField()

    class Meta:
        app_label = "catalog"
        db_table = "wallets"


models.signals.post_init.connect(lambda **_: record("loaded"), Wallet, weak=False)
urlpatterns = [path("purchases", import_string("catalog.purchases.buy"))]
