CREATE TABLE mesh.fleet_drift (
  node text PRIMARY KEY,
  what text NOT NULL,
  since timestamptz NOT NULL DEFAULT mesh.mesh_now()
);
