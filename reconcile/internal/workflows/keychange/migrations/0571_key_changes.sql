-- The declaration keys that the mesh has switched to. A controller with any other than the newest must not run.
CREATE TABLE mesh.key_changes (
  position bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  fingerprint text NOT NULL,
  changed_at timestamptz NOT NULL DEFAULT mesh.mesh_now()
);

-- The nodes whose modules do not all have new credentials yet.
CREATE TABLE mesh.key_updates (
  node text PRIMARY KEY REFERENCES mesh.nodes ON DELETE CASCADE,
  progress jsonb NOT NULL
);
