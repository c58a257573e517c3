-- $1 kind, $2 shards, $3 periodic keys whose timer has expired
-- A key whose last run failed waits for its due time instead.
SELECT key, shard, generation, due, attempts
FROM mesh.work
WHERE kind = $1 AND shard = ANY ($2::smallint[]) AND key = ANY ($3::text[]) AND attempts = 0 AND due > mesh.mesh_now()
