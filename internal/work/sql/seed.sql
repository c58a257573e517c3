-- $1 kind, $2 key, $3 shard, $4 period
-- An existing key keeps its due time unless that is more than one period away.
INSERT INTO mesh.work AS w (kind, key, shard) VALUES ($1, $2, $3)
ON CONFLICT (kind, key) DO UPDATE SET due = mesh.mesh_now() + $4::interval
WHERE w.due > mesh.mesh_now() + $4::interval
