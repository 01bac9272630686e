"""A Flask application whose locks expire."""

import flask
import losing

import redlatch

app = flask.Flask(__name__)
app.get("/job")(losing.job)


@app.get("/stream")
def stream():
    def produce():
        with losing.lock() as held:
            yield held
            losing.work()

    def consume():
        producer = produce()
        losing.outlast(next(producer))
        yield "unharmed, "
        try:
            next(producer)
        except redlatch.LockLost:
            yield "then lost"

    return flask.Response(consume())
