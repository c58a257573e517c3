-- How each node was when it was last heard of.
CREATE TABLE mesh.node_health (
  node text PRIMARY KEY,
  healthy boolean NOT NULL,
  cause text NOT NULL DEFAULT '',
  silent boolean NOT NULL DEFAULT false,
  heard timestamptz NOT NULL DEFAULT mesh.mesh_now()
) WITH (fillfactor = 50);
