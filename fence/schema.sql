-- The last writer of each resource that GuardTx protects.
CREATE TABLE IF NOT EXISTS redlatch_fences (
    resource text PRIMARY KEY,
    fence    bigint NOT NULL,
    holder   text NOT NULL
);
