-- $1 is the batch size, $2 the maximum age of read events, $3 that of unread ones.
-- Only the oldest $1 rows are examined.
DELETE FROM mesh.outbox WHERE id = ANY(ARRAY(
  SELECT o.id FROM (SELECT id, xid, at FROM mesh.outbox ORDER BY xid, id LIMIT $1) AS o
  WHERE o.at < mesh.mesh_now() - $2::interval AND (
    o.at < mesh.mesh_now() - $3::interval OR NOT EXISTS (SELECT FROM mesh.cursors c WHERE (c.xid, c.id) < (o.xid, o.id)))))
