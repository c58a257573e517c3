-- $1 kind, $2 shards, $3 row limit per shard, $4 total row limit, $5 periodic keys whose timer has expired (null: none)
-- Returns the oldest due keys of each shard, so that a busy shard does not starve the others. Most polls
-- find nothing; the EXISTS clause lets them skip the per-shard lookups.
-- The timers' keys follow. One whose last run failed waits for its due time instead.
(SELECT w.key, w.shard, w.generation, w.due, w.attempts, false AS by_timer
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
LIMIT $4)
UNION ALL
SELECT key, shard, generation, due, attempts, true
FROM mesh.work
WHERE cardinality($5::text[]) > 0
  AND kind = $1 AND shard = ANY ($2::smallint[]) AND key = ANY ($5::text[]) AND attempts = 0 AND due > mesh.mesh_now()
