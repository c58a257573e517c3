-- The release of a single module that sent the declaration; NULL for a push.
ALTER TABLE declarations ADD COLUMN release bigint;

-- Pushes that wait for providers, release jobs or another release.
CREATE TABLE deferred_pushes (
  node text NOT NULL REFERENCES nodes ON DELETE CASCADE,
  reserved bigint NOT NULL, -- the generation that the client watches; no other push gets it
  release bigint NOT NULL,
  sent bigint,              -- NULL while waiting; then the generation that was sent, or 0 if none was
  message text NOT NULL DEFAULT '',
  created_at timestamptz NOT NULL DEFAULT mesh_now(),
  PRIMARY KEY (node, reserved)
);
CREATE INDEX deferred_pushes_release ON deferred_pushes (release);

-- What each module's last failed release would have deployed.
CREATE TABLE rejected_versions (
  module text NOT NULL,
  node text NOT NULL REFERENCES nodes ON DELETE CASCADE,
  version text NOT NULL, -- digest of the manifest, settings and bindings
  content text NOT NULL, -- digest of the composed resources
  cause text NOT NULL,
  PRIMARY KEY (module, node)
);
