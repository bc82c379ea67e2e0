"""`python3 django_app.py PORT`: Django's admin site under gunicorn, with the user ann and the password secret."""

import sys

import django
from django.conf import settings
from django.contrib import admin, auth
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.urls import path
from gunicorn.app.base import BaseApplication

settings.configure(
    SECRET_KEY="for-tests",
    ALLOWED_HOSTS=["django.example.com"],
    SECURE_SSL_REDIRECT=True,
    ROOT_URLCONF=__name__,
    STATIC_URL="/static/",
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "local/db"}},
    INSTALLED_APPS=[f"django.contrib.{name}" for name in ("admin", "auth", "contenttypes", "sessions")],
    MIDDLEWARE=[
        "django.middleware.security.SecurityMiddleware",
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    TEMPLATES=[
        {
            "BACKEND": "django.template.backends.django.DjangoTemplates",
            "APP_DIRS": True,
            "OPTIONS": {"context_processors": ["django.contrib.auth.context_processors.auth"]},
        }
    ],
)
django.setup()
urlpatterns = [path("admin/", admin.site.urls)]


class Server(BaseApplication):
    def load_config(self):
        self.cfg.set("bind", f"127.0.0.1:{sys.argv[1]}")

    def load(self):
        return get_wsgi_application()


call_command("migrate", verbosity=0)
auth.get_user_model().objects.create_superuser("ann", password="secret")
Server().run()
