-- $1 kinds
-- The subquery's limit keeps this at one index lookup for each kind, however long the queue is.
SELECT k.kind
FROM unnest($1::text[]) AS k (kind)
CROSS JOIN LATERAL (SELECT FROM mesh.work WHERE kind = k.kind AND due <= mesh.mesh_now() LIMIT 1) AS w
