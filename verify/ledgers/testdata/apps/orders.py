"""A Django site with ATOMIC_REQUESTS, whose view ships an order."""

import os

import django
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import models
from django.http import HttpResponse
from django.urls import path

import redlatch
from shop import call_provider

host, port = os.environ["DATABASE_ADDRESS"].split(":")
database = {
    "ENGINE": "django.db.backends.postgresql",
    "HOST": host,
    "PORT": port,
    "USER": "postgres",
    "NAME": "postgres",
    "ATOMIC_REQUESTS": True,
}
settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["localhost"],
    DATABASES={"default": database},
    DEBUG=True,  # logs the errors
)
django.setup()


class Entry(models.Model):
    kind = models.TextField()
    key = models.TextField()

    class Meta:
        app_label = "shop"
        db_table = "entries"


@redlatch.lock("orders/{order_id}")
def ship(request, order_id):
    if not Entry.objects.filter(kind="shipment", key=order_id).exists():
        call_provider("shipment", order_id)
        Entry.objects.create(kind="shipment", key=order_id)
    return HttpResponse("shipped")


urlpatterns = [path("shipments/<order_id>", ship)]
application = get_wsgi_application()
