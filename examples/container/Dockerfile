# Build it in the repository's root, and give each container the store's URL:
#
#   docker build -f examples/container/Dockerfile -t dispatcher .
#   docker run --read-only --env REDLATCH_URL=redis://redis-1:6379/0 dispatcher
#
# The first stage installs redlatch from the clone, so it needs no published release. It downloads
# only Go modules and Python's build tools.

FROM python:3.15-slim AS build
COPY --from=golang:1.27 /usr/local/go /opt/go
ENV PATH=/opt/go/bin:$PATH
COPY . /src/redlatch
RUN python3 -m venv /opt/venv
# Install your service's other requirements here too.
RUN /opt/venv/bin/pip install --no-cache-dir /src/redlatch/python

FROM python:3.15-slim
# Copy the whole environment, because the package needs the program bin/redlatch.
COPY --from=build /opt/venv /opt/venv
COPY examples/container /app
ENV PATH=/opt/venv/bin:$PATH
USER 10001:10001
# In this form, no shell stands between the stop signal and Python.
CMD ["python3", "/app/service.py"]
