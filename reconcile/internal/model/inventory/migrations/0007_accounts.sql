-- The accounts of hosts and builders at the broker. With what it keeps of a password there, one that
-- the broker has lost is made again, and whoever has the password never knows.
CREATE TABLE accounts (
  name text PRIMARY KEY,
  node text NOT NULL REFERENCES nodes ON DELETE CASCADE,
  password_hash text                 -- salted; NULL until it was seen at the broker
);
CREATE INDEX accounts_node ON accounts (node);
INSERT INTO accounts (name, node) SELECT 'node.' || name, name FROM nodes;

DO $$
BEGIN
  IF to_regclass('mesh.builders') IS NOT NULL THEN
    INSERT INTO accounts (name, node) SELECT account, node FROM builders;
  END IF;
END
$$;
