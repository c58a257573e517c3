-- Own secrets that have one value on all nodes, encrypted under the controller's key. A replaced version stays
-- for new replicas until its successor has been pushed.
CREATE TABLE mesh.shared_secrets (
  module text NOT NULL,
  name text NOT NULL,
  origin text NOT NULL CHECK (origin IN ('generated', 'given')),
  value bytea NOT NULL,
  version int NOT NULL,
  made_at timestamptz NOT NULL DEFAULT mesh_now(),
  PRIMARY KEY (module, name, origin, version)
);

-- Each node's sealed copy. Sealing is randomised, so a copy is stored to keep the declaration's hash stable.
CREATE TABLE mesh.shared_secret_copies (
  node text NOT NULL REFERENCES mesh.nodes ON DELETE CASCADE,
  module text NOT NULL,
  name text NOT NULL,
  origin text NOT NULL,
  version int NOT NULL,
  sealed jsonb NOT NULL,
  pushed_at timestamptz, -- when it was last part of a pushed declaration
  PRIMARY KEY (node, module, name, origin, version),
  FOREIGN KEY (module, name, origin, version) REFERENCES mesh.shared_secrets ON DELETE CASCADE
);
