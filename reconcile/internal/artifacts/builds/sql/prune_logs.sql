-- $1 is the batch size, $2 the total bytes of logs to retain. Neither size function reads the log text.
UPDATE mesh.builds SET log = 'This log is no longer kept.' WHERE id = ANY(ARRAY(
  SELECT id FROM (
    SELECT id, sum(pg_column_size(log)) OVER (ORDER BY requested_at DESC, id) AS size FROM mesh.builds WHERE octet_length(log) > 100
  ) AS kept WHERE size > $2 LIMIT $1))
