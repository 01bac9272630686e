REVOKE ALL ON SCHEMA public FROM PUBLIC;
REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC;
GRANT USAGE ON SCHEMA team TO worker;
GRANT SELECT, INSERT, UPDATE, DELETE ON team.redlatch_locks TO worker;
ALTER ROLE worker SET search_path = team;
ALTER ROLE worker SET default_transaction_isolation = serializable;
