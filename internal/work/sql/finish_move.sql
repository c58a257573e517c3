-- $1 kind, $2 key, $3 claimed generation, $4 delay, $5 attempts, $6 error, $7 lease, $8 epoch, $9 shard
-- The lease is already fenced. A key that was enqueued again during the run keeps its due time, if that is earlier.
UPDATE mesh.work
SET due = CASE WHEN generation = $3 THEN mesh.mesh_now() + $4::interval ELSE LEAST(due, mesh.mesh_now() + $4::interval) END,
    attempts = $5,
    last_error = $6
WHERE kind = $1 AND key = $2 AND shard = $9
  AND EXISTS (SELECT FROM mesh.leases WHERE name = $7 AND epoch = $8)
