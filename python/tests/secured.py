"""Certificates, and configurations with TLS and passwords for the fixture serve."""

import socket
import subprocess
from urllib.parse import quote

HOST = "127.0.0.1"
NAME = "Localhost"  # a Cluster client replaces the name in lowercase with its IP address
PASSWORD = "p@ss/w,rd$x%41"
SENTINEL_PASSWORD = "p@ss for Sentinel"


def certificate(path, subject=f"IP:{HOST}"):
    """Write a self-signed certificate to PATH.crt, and to PATH with its key. Return PATH."""
    public = path.with_suffix(".crt")
    request = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:prime256v1"
    names = "-subj", f"/CN={path.name}", "-addext", f"subjectAltName={subject}"
    files = "-keyout", path, "-out", public
    subprocess.run(["openssl", *request.split(), *names, *files], check=True, capture_output=True)
    path.write_text(path.read_text() + public.read_text())
    return str(path)


def _tls(pem):
    files = "".join(f'tls-{kind}-file "{pem}"\n' for kind in ("cert", "key", "ca-cert"))
    return f"port 0\ntls-port {{port}}\n{files}tls-replication yes\ntls-cluster yes\n"


def open_server(pem):
    """Return the configuration of a server that requires only TLS."""
    return _tls(pem) + "tls-auth-clients no\n"


def open_sentinel(pem, host, port):
    """Return the configuration of such a Sentinel, which announces host for the service "main"."""
    return open_server(pem) + (
        "sentinel resolve-hostnames yes\nsentinel announce-hostnames yes\n"
        f"sentinel monitor main {host} {port} 1\nsentinel down-after-milliseconds main 600000\n"
    )


def open_cluster_node(pem, host):
    """Return the configuration of such a node of a Cluster, which announces host."""
    configuration = open_server(pem) + _cluster()
    if host == HOST:
        return configuration
    return configuration + (
        f"cluster-announce-hostname {host}\ncluster-preferred-endpoint-type hostname\n"
    )


def server(pem, password=PASSWORD):
    """Return the configuration of a server that requires TLS, a certificate and a password."""
    return _tls(pem) + (
        f'requirepass "{password}"\nmasterauth "{password}"\n'
        "dbfilename {port}.rdb\nrepl-diskless-sync-delay 0\n"
    )


def sentinel(pem, master, quorum=1, down_after_ms=600000):
    """Return the configuration of such a Sentinel for the service "main"."""
    return server(pem, SENTINEL_PASSWORD) + (
        f'sentinel monitor main {HOST} {master} {quorum}\nsentinel auth-pass main "{PASSWORD}"\n'
        f"sentinel down-after-milliseconds main {down_after_ms}\n"
    )


def cluster_node(pem):
    """Return the configuration of such a node of a Cluster."""
    return server(pem) + _cluster()


def _cluster():
    with socket.create_server((HOST, 0)) as probe:
        bus = probe.getsockname()[1]
    return (
        f"cluster-enabled yes\ncluster-port {bus}\ncluster-announce-ip {HOST}\n"
        "cluster-config-file {port}.nodes\n"
    )


def options(pem, password=PASSWORD):
    """Return the options of a client of such a server."""
    files = dict.fromkeys(["ssl_ca_certs", "ssl_certfile", "ssl_keyfile"], pem)
    return {"ssl": True, "password": password, **files}


def master_for(module, pem, ports, **others):
    """Return a client of the master that such Sentinels name."""
    hosts = [(HOST, port) for port in ports]
    manager = module.Sentinel(hosts, sentinel_kwargs=options(pem, SENTINEL_PASSWORD))
    return manager.master_for("main", **options(pem) | others)


def url(pem, ports, scheme="rediss", path=""):
    """Return the URL of such servers."""
    hosts = ",".join(f"{HOST}:{port}" for port in ports)
    files = f"tls_ca={pem}&tls_cert={pem}&tls_key={pem}"
    return f"{scheme}://:{quote(PASSWORD, safe='')}@{hosts}{path}?{files}"
