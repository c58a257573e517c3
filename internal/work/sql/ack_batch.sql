-- $1 kind; per key, as claimed: $2 lease, $3 epoch, $4 key, $5 generation, $6 due, $7 shard
-- Deletes finished keys whose lease is still at the same epoch. Fencing and deleting in one statement
-- means that a paused client holds no locks. Rows locked by a concurrent enqueue are skipped, so that they
-- do not delay the batch. The subquery makes the planner look up each key, even if the statistics show an empty table.
WITH done AS MATERIALIZED (
  SELECT w.ctid
  FROM unnest($2::text[], $3::bigint[], $4::text[], $5::bigint[], $6::timestamptz[], $7::smallint[])
    AS c (lease, epoch, key, generation, due, shard)
  JOIN mesh.leases AS l ON l.name = c.lease AND l.epoch = c.epoch
  CROSS JOIN LATERAL (
    SELECT ctid FROM mesh.work
    WHERE kind = $1 AND key = c.key AND shard = c.shard AND generation = c.generation AND due = c.due
    FOR UPDATE SKIP LOCKED
  ) AS w
  FOR SHARE OF l
)
DELETE FROM mesh.work WHERE ctid = ANY (ARRAY(SELECT ctid FROM done)) RETURNING key
