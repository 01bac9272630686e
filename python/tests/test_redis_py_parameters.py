"""What configure does with each connection parameter of redis-py and valkey-py.

.ci/python runs this module with the oldest and the newest redis-py. No client here connects.
"""

import inspect
import ssl

import pytest
import redis.asyncio
import valkey.asyncio

import redlatch

# The agent uses these. Each has a value that differs from BASE and from its default.
MIRRORED = {
    "db": 3,
    "encoding": "latin-1",
    "encoding_errors": "replace",
    "host": "other.invalid",
    "max_connections": 7,
    "password": "other",
    "port": 7,
    "ssl": False,
    "ssl_ca_certs": "ca.pem",
    "ssl_ca_data": "PEM",
    "ssl_cert_reqs": "none",
    "ssl_certfile": "other.pem",
    "ssl_check_hostname": True,
    "ssl_keyfile": "key.pem",
    "unix_socket_path": "redis.sock",
    "username": "app",
}

# These are mirrored too. They select the topology, or the client turns them into those above.
# test_redis_py_configure.py has such clients, and those that are refused for their classes.
MIRRORED_INDIRECTLY = """
    charset errors path url connection_class connection_pool connection_pool_class
    sentinels sentinel_kwargs sentinel_manager service_name startup_nodes redis_class valkey_class
"""

# Each has a value that raises ValueError.
REFUSED = {
    "address_remap": lambda address: address,
    "command_packer": object(),
    "credential_provider": object(),
    "encoder_class": object,
    "force_master_ip": "127.0.0.1",
    "min_other_sentinels": 1,
    "redis_connect_func": print,
    "single_connection_client": True,
    "ssl_ca_path": "authorities",
    "ssl_ciphers": "HIGH",
    "ssl_context": object(),
    "ssl_include_verify_flags": [ssl.VERIFY_CRL_CHECK_LEAF],
    "ssl_min_version": ssl.TLSVersion.TLSv1_3,
    "ssl_password": "secret",
    "ssl_validate_ocsp": True,
    "ssl_validate_ocsp_stapled": True,
    "valkey_connect_func": print,
}

# These change neither the locks nor the servers that may receive a password.
IRRELEVANT = {
    "the agent has its own timeouts and retries": """
        cluster_error_retry_attempts connection_error_retry_attempts health_check_interval retry
        retry_on_error retry_on_timeout socket_connect_timeout socket_timeout timeout""",
    "the agent has its own sockets and pools": """
        auto_close_connection_pool queue_class socket_keepalive socket_keepalive_options
        socket_read_size socket_type""",
    "the agent parses its own responses": """
        decode_responses legacy_responses parser parser_class protocol""",
    "the agent finds the masters itself, and never reads from a replica": """
        dynamic_startup_nodes load_balancing_strategy metadata_resolver policy_resolver
        read_from_replicas reinitialize_steps require_full_coverage
        topology_refresh_min_interval""",
    "the agent treats maintenance as a failover": """
        maint_notifications_config maint_notifications_pool_handler maintenance_notification_hash
        maintenance_state orig_host_address orig_socket_connect_timeout orig_socket_timeout
        oss_cluster_maint_notifications_handler""",
    "locks are never cached or imported": """
        cache cache_allow_list cache_config cache_deny_list cache_enabled cache_factory
        cache_max_size cache_policy cache_ttl client_cache himport_registry""",
    "they describe or observe the client": """
        client_name driver_info event_dispatcher lib_name lib_version""",
    "it turns off checks of OpenSSL": "ssl_exclude_verify_flags",
    "they need a refused parameter": "ssl_ocsp_context ssl_ocsp_expected_cert",
}

CLASSES = """
    Redis RedisCluster Sentinel ConnectionPool BlockingConnectionPool SentinelConnectionPool
    Connection SSLConnection UnixDomainSocketConnection SentinelManagedSSLConnection
"""

BASE = {
    "host": "redis.invalid",
    "password": "caf\xe9",
    "encoding": "ascii",
    "encoding_errors": "ignore",
    "ssl": True,
    "ssl_ca_certs": "base.pem",
    "ssl_certfile": "client.pem",
    "ssl_check_hostname": False,
}

pytestmark = pytest.mark.parametrize(
    "module", [redis, redis.asyncio, valkey, valkey.asyncio], ids=lambda module: module.__name__
)


def parameters(*functions):
    return {
        parameter.name
        for function in functions
        for parameter in list(inspect.signature(function).parameters.values())[1:]
        if parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
    }


def parameters_of_library(module):
    classes = [base for name in CLASSES.split() for base in getattr(module, name).__mro__]
    return parameters(module.Sentinel.master_for, *(kind.__init__ for kind in classes))


def address(client):
    return redlatch.Client(client)._supervisor.settings.url


def client_with(module, name, value):
    """Return a client with a parameter, which the class that accepts it receives."""
    lazy = getattr(module, "asyncio", module)  # these two synchronous clients connect at once
    if name == "address_remap":
        return lazy.RedisCluster("redis.invalid", 1, address_remap=value)
    if name == "single_connection_client":
        return lazy.Redis(single_connection_client=value)
    if name in parameters(module.Sentinel.__init__):
        return module.Sentinel([("redis.invalid", 1)], **{name: value}).master_for("main")
    pool = module.ConnectionPool(connection_class=module.SSLConnection)
    client = module.Redis(connection_pool=pool)
    pool.connection_kwargs[name] = value
    return client


def test_every_parameter_is_listed_once(module):
    listed = [*MIRRORED, *REFUSED, *" ".join([MIRRORED_INDIRECTLY, *IRRELEVANT.values()]).split()]
    assert len(listed) == len(set(listed))
    assert parameters_of_library(module) - set(listed) == set()


def test_mirrored_parameters_change_the_address(module):
    base = address(module.Redis(**BASE))
    for name, value in MIRRORED.items():
        changed = address(module.Redis(**BASE | {name: value}))
        assert (changed.url, changed.connection()) != (base.url, base.connection()), name


def test_irrelevant_parameters_do_not(module):
    base = address(client_with(module, "db", 0))
    for name in " ".join(IRRELEVANT.values()).split():
        assert address(client_with(module, name, object())) == base, name


def test_refused_parameters_are_named_with_a_remedy(module):
    for name in REFUSED.keys() & parameters_of_library(module):
        with pytest.raises(ValueError, match=rf"{name}\b.*: pass "):
            redlatch.Client(client_with(module, name, REFUSED[name]))


def test_unknown_tls_parameter_is_refused(module):
    with pytest.raises(ValueError, match="ssl_pinned_key"):
        redlatch.Client(client_with(module, "ssl_pinned_key", "key"))


def test_hostname_is_checked_as_by_default_in_the_library_if_there_is_an_authority(module):
    for name in "ssl_ca_certs", "ssl_ca_data":
        client = client_with(module, name, "ca")
        assert address(client).tls.skip_hostname != module.SSLConnection().check_hostname


def test_hostname_is_checked_without_an_authority_unless_that_is_turned_off(module):
    assert not address(client_with(module, "db", 0)).tls.skip_hostname
    assert address(client_with(module, "ssl_check_hostname", False)).tls.skip_hostname


HOST_WARNING = "does not verify the host name"


@pytest.mark.parametrize("tls", [{}, {"ssl_check_hostname": False}, {"ssl_check_hostname": True}])
def test_constructor_that_skips_the_hostname_causes_one_warning(module, tls, caplog):
    skips = not tls.get("ssl_check_hostname", module.SSLConnection().check_hostname)
    for port in 1, 2:
        assert address(module.Redis(port=port, ssl=True, **tls)).tls.skip_hostname == skips
    assert caplog.text.count(HOST_WARNING) == (1 if skips else 0)


@pytest.mark.parametrize(
    ("tls", "warns"),
    [
        ({}, True),
        ({"ssl_ca_certs": "ca"}, False),
        ({"ssl_ca_data": "ca"}, False),
        ({"ssl_cert_reqs": "none"}, False),
    ],
)
def test_skipped_hostname_causes_a_warning_only_with_the_system_roots(module, tls, warns, caplog):
    address(module.from_url("rediss://redis.invalid", ssl_check_hostname=False, **tls))
    assert (HOST_WARNING in caplog.text) == warns


@pytest.mark.parametrize("sentinels_check", [False, True])
@pytest.mark.parametrize("master_checks", [False, True])
def test_sentinels_or_master_can_cause_the_warning(module, sentinels_check, master_checks, caplog):
    tls = {"ssl": True, "ssl_check_hostname": sentinels_check}
    manager = module.Sentinel([("redis.invalid", 1)], sentinel_kwargs=tls)
    found = address(manager.master_for("main", ssl=True, ssl_check_hostname=master_checks))
    assert found.sentinel_tls.skip_hostname != sentinels_check
    assert found.tls.skip_hostname != master_checks
    assert (HOST_WARNING not in caplog.text) == (sentinels_check and master_checks)


def test_default_of_the_library_is_not_inspected_for_each_client(module, monkeypatch):
    first, second = client_with(module, "db", 0), client_with(module, "db", 0)
    expected = address(first)
    monkeypatch.delattr("redlatch._agent._address.inspect")
    assert address(second) == expected


def test_cluster_has_the_equivalent_url(module):
    client = getattr(module, "asyncio", module).RedisCluster("redis.invalid", 1, ssl=True)
    assert address(client).url == "rediss+cluster://redis.invalid:1?db=0"
