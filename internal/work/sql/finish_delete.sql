-- $1 kind, $2 key, $3 generation, $4 due, $5 lease, $6 epoch (already fenced), $7 shard
-- A row that was deleted and recreated can have the same generation, so the due time is compared too.
DELETE FROM mesh.work
WHERE kind = $1 AND key = $2 AND shard = $7 AND generation = $3 AND due = $4
  AND EXISTS (SELECT FROM mesh.leases WHERE name = $5 AND epoch = $6)
