-- Own secrets that have one value on all nodes, encrypted under the controller's key.
CREATE TABLE mesh.shared_secrets (
  module text NOT NULL,
  name text NOT NULL,
  origin text NOT NULL CHECK (origin IN ('generated', 'given')),
  value bytea NOT NULL,
  version int NOT NULL DEFAULT 1,
  made_at timestamptz NOT NULL DEFAULT mesh_now(),
  PRIMARY KEY (module, name, origin)
);

-- Each node's sealed copy. Sealing is randomised, so a copy is stored to keep the declaration's hash stable.
CREATE TABLE mesh.shared_secret_copies (
  node text NOT NULL REFERENCES mesh.nodes ON DELETE CASCADE,
  module text NOT NULL,
  name text NOT NULL,
  origin text NOT NULL,
  version int NOT NULL,
  sealed jsonb NOT NULL,
  PRIMARY KEY (node, module, name, origin),
  FOREIGN KEY (module, name, origin) REFERENCES mesh.shared_secrets ON DELETE CASCADE
);
