-- Makes the session fit for prepared statements if the server's peer is the client's own socket, and
-- then returns rows. $1 is that socket's local address. A matching process ID is not enough, because
-- Pgpool-II reports a real one. A Unix socket has no port, so it never matches.
--
-- Without enable_seqscan, a plan for an empty table uses the index, and stays fast as the table grows.
-- An unavoidable scan then has a cost that would start the JIT compiler, which PostgreSQL 10 lacks.
SELECT set_config(name, 'off', false) FROM pg_settings
WHERE name IN ('enable_seqscan', 'jit') AND $1::text LIKE '%:' || inet_client_port()
