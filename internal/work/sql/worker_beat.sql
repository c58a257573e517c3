-- $1 id, $2 role, $3 whether the worker is eligible for shards, $4 ttl
INSERT INTO mesh.workers (id, role, sharded, expires) VALUES ($1, $2, $3, mesh.mesh_now() + $4::interval)
ON CONFLICT (id) DO UPDATE SET expires = EXCLUDED.expires, sharded = EXCLUDED.sharded
