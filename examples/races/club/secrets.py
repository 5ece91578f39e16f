"""A Flask application that shows a secret only once."""

from uuid import uuid4

from flask import Flask, abort, request


def create_app(redis):
    app = Flask(__name__)

    @app.post("/secrets")
    def share():
        token = uuid4().hex
        redis.set(f"secret:{token}", request.form["text"], ex=3600)
        return {"link": f"/secrets/{token}"}

    @app.post("/secrets/<token>")
    def reveal(token):
        secret = redis.get(f"secret:{token}")
        redis.delete(f"secret:{token}")
        return secret or abort(404)

    return app
