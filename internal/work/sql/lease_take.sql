-- $1 names, $2 holder, $3 ttl, $4 worker (if null, the lease lasts for ttl instead of the life of a worker)
-- A lease that already belongs to the worker is acquired again, because the response to the earlier
-- attempt was lost. Leases locked by a competitor are skipped until the next heartbeat. The table's trigger
-- also skips those of a fenced transaction.
WITH free AS MATERIALIZED (
  SELECT l.name
  FROM mesh.leases AS l
  JOIN mesh.lease_expiry AS x ON x.name = l.name
  WHERE l.name = ANY ($1::text[]) AND (x.worker IS NULL OR x.worker = $4)
    AND (x.expires <= mesh.mesh_now() OR x.expires > mesh.mesh_now() + greatest(2 * $3::interval, interval '1 day')) -- the clock was set back
  ORDER BY l.name
  FOR UPDATE OF l, x SKIP LOCKED
), taken AS (
  UPDATE mesh.leases AS l SET epoch = l.epoch + 1
  FROM free WHERE l.name = free.name
  RETURNING l.name, l.epoch
)
UPDATE mesh.lease_expiry AS x
SET holder = $2, worker = $4, epoch = taken.epoch,
    expires = CASE WHEN $4::text IS NULL THEN mesh.mesh_now() + $3::interval ELSE '-infinity' END
FROM taken WHERE x.name = taken.name
RETURNING x.name, x.epoch
