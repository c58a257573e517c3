-- The modules whose last event about a build is build.failed.
CREATE TABLE mesh.broken_modules (
  module text PRIMARY KEY,
  failed_at timestamptz NOT NULL DEFAULT mesh.mesh_now(),
  invalid_commit text NOT NULL DEFAULT '' -- the last commit whose invalid module.json was reported
);
