-- Since when nobody has heard of a node while most others were heard of.
ALTER TABLE mesh.node_health ADD COLUMN silent_since timestamptz;
UPDATE mesh.node_health SET silent_since = mesh.mesh_now() WHERE silent;
