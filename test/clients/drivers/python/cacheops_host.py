# SPDX-License-Identifier: Apache-2.0
"""cacheops_host.py URL DATABASE: one host of django-cacheops, whose connection is global.

Reads "create", "add" or "count" per line; prints the number of rows and of SQL queries for it.
"""

import sys

import django
from django.conf import settings
from django.db import connection, models, reset_queries

settings.configure(
    DEBUG=True,
    INSTALLED_APPS=["cacheops"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": sys.argv[2]}},
    CACHEOPS_REDIS=sys.argv[1],
    CACHEOPS={"shop.*": {"ops": "all", "timeout": 600}},
)
django.setup()


class Book(models.Model):
    shelf = models.IntegerField()

    class Meta:
        app_label = "shop"


for line in sys.stdin:
    if line == "create\n":
        with connection.schema_editor() as editor:
            editor.create_model(Book)
    elif line == "add\n":
        Book.objects.create(shelf=1)
    reset_queries()
    print(Book.objects.filter(shelf=1).count(), len(connection.queries), flush=True)
