-- One row per lock name. Clients delete rows that have been unused for a minute.
CREATE TABLE IF NOT EXISTS redlatch_locks (
    name    VARBINARY(200) NOT NULL PRIMARY KEY,
    version BIGINT NOT NULL,     -- changes with every write
    expires BIGINT NOT NULL,     -- when the row can be deleted, in microseconds since 1970
    queue   MEDIUMBLOB NOT NULL, -- holders, waiters and seal, as JSON
    INDEX (expires)
) ENGINE=InnoDB COMMENT='redlatch schema 1';
