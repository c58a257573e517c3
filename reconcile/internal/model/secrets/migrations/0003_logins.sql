-- The logins that have been issued. mesh.credentials holds only each consumer's newest, in the form that
-- earlier controllers read and write.
CREATE TABLE mesh.logins (
  consumer text NOT NULL,
  node text NOT NULL REFERENCES mesh.nodes ON DELETE CASCADE,
  provision text NOT NULL,
  version int NOT NULL,
  provider text NOT NULL,
  provider_node text NOT NULL,
  owner text NOT NULL,           -- the module that owns the database
  database text NOT NULL,
  shared boolean NOT NULL,       -- false for a per-node grant
  credential_info text NOT NULL, -- identifies the sealed credential in the consumer's declaration
  request jsonb NOT NULL,        -- the grant, sealed to provider_node
  made_at timestamptz NOT NULL DEFAULT mesh_now(),
  PRIMARY KEY (consumer, node, provision, version)
);
CREATE INDEX logins_provider ON mesh.logins (provider_node);

-- The sealed credentials and grants in each node's last pushed declaration, identified by their info.
CREATE TABLE mesh.pushed_logins (
  node text PRIMARY KEY REFERENCES mesh.nodes ON DELETE CASCADE,
  epoch bigint NOT NULL DEFAULT 0,
  generation bigint,                        -- NULL once the node has applied it
  credentials text[] NOT NULL DEFAULT '{}',
  grants text[] NOT NULL DEFAULT '{}',
  in_use text[] NOT NULL DEFAULT '{}'       -- credentials of the last applied declaration and of all later ones
);
