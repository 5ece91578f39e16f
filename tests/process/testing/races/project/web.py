"""The counters of `app` behind three frameworks."""

import app
import django
import fastapi
import flask
from django.conf import settings
from django.http import JsonResponse
from django.urls import path
from redis.asyncio import Redis

urlpatterns = []
settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["testserver"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
)
django.setup()


def flask_app(store):
    site = flask.Flask(__name__)

    @site.post("/<name>")
    def call(name):
        flask.g.user = flask.request.cookies["user"]
        return {"number": getattr(app, name)(store), "user": flask.g.user}

    return site


def django_app(store):
    def call(request, name):
        with django.db.connection.cursor() as cursor:
            (user,) = cursor.execute("SELECT name FROM users").fetchone()
        return JsonResponse({"number": getattr(app, name)(store), "user": user})

    urlpatterns[:] = [path("<name>", call)]


def fastapi_app(store, url):
    site = fastapi.FastAPI()

    @site.middleware("http")
    async def pass_on(request, call_next):
        return await call_next(request)

    @site.post("/thread/{name}")
    def call(name: str):
        return getattr(app, name)(store)

    @site.post("/blocking/{name}")
    async def call_blocking(name: str):
        return await getattr(app, name)(store)

    @site.post("/task/{name}")
    async def call_async(name: str):
        async with Redis.from_url(url) as own:
            return await getattr(app, name)(own)

    return site
