-- The saved responses of sql_orders.py.
CREATE TABLE responses (
  name    text PRIMARY KEY,
  digest  text NOT NULL,
  body    text NOT NULL,
  created timestamptz NOT NULL DEFAULT now()
);
