-- $1 kind; per key, as claimed: $2 lease, $3 epoch, $4 key, $5 generation, $6 due
-- Deletes finished keys whose lease is still at the same epoch. Fencing and deleting in one statement
-- means that a paused client holds no locks. Rows locked by a concurrent enqueue are skipped, so that they
-- do not delay the batch.
WITH done AS MATERIALIZED (
  SELECT w.ctid
  FROM unnest($2::text[], $3::bigint[], $4::text[], $5::bigint[], $6::timestamptz[]) AS c (lease, epoch, key, generation, due)
  JOIN mesh.leases AS l ON l.name = c.lease AND l.epoch = c.epoch
  JOIN mesh.work AS w ON w.kind = $1 AND w.key = c.key AND w.generation = c.generation AND w.due = c.due
  FOR SHARE OF l
  FOR UPDATE OF w SKIP LOCKED
)
DELETE FROM mesh.work WHERE ctid = ANY (ARRAY(SELECT ctid FROM done)) RETURNING key
