-- Every revision of a config lists all of its variables. Earlier revisions stay for rollbacks and new replicas.
CREATE TABLE mesh.configs (
  owner text NOT NULL,      -- MODULE, or 'MODULE previews'
  revision int NOT NULL,
  variables jsonb NOT NULL, -- by name; the values are encrypted under the controller's key
  PRIMARY KEY (owner, revision)
);

-- Each node's sealed copy of a value. Sealing is randomised, so a copy is stored to keep the declaration's hash stable.
CREATE TABLE mesh.config_copies (
  node text NOT NULL REFERENCES mesh.nodes ON DELETE CASCADE,
  module text NOT NULL,
  value_id text NOT NULL,
  sealed jsonb NOT NULL,
  PRIMARY KEY (node, module, value_id)
);
