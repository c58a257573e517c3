-- A replica that a surviving node got after the backup from which the mesh was recovered. Both manifests are digests, or empty
-- for a module that is absent.
CREATE TABLE kept_versions (
  module text NOT NULL,
  node text NOT NULL REFERENCES nodes ON DELETE CASCADE,
  running text NOT NULL,
  assigned text NOT NULL, -- what the recovered mesh would have sent
  PRIMARY KEY (module, node)
);
