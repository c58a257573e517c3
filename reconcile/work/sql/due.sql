-- $1 kind, $2 shards, $3 row limit per shard, $4 total row limit
-- Returns the oldest due keys of each shard, so that a busy shard does not starve the others. Most polls
-- find nothing; the EXISTS clause lets them skip the per-shard lookups.
SELECT w.key, w.shard, w.generation, w.due, w.attempts
FROM unnest($2::smallint[], $3::int[]) AS s (shard, rows)
CROSS JOIN LATERAL (
  SELECT key, shard, generation, attempts, due
  FROM mesh.work
  WHERE kind = $1 AND shard = s.shard AND due <= mesh.mesh_now()
  ORDER BY due
  LIMIT s.rows
) AS w
WHERE EXISTS (SELECT FROM mesh.work WHERE kind = $1 AND due <= mesh.mesh_now())
ORDER BY w.due
LIMIT $4
