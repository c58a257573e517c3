-- $1 is the batch size, $2 the maximum age, $3 the maximum number of messages to retain.
DELETE FROM mesh.refused_messages WHERE id = ANY(ARRAY(
  SELECT o.id FROM (SELECT id, at FROM mesh.refused_messages ORDER BY id LIMIT $1) AS o
  WHERE o.at < mesh.mesh_now() - $2::interval OR o.id <= (SELECT max(id) FROM mesh.refused_messages) - $3::bigint))
