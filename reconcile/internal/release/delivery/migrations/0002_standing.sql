-- The declarations that a node runs or can be put back to: what it was last told, what it says
-- it has seen and applied, and before each of these the last one that said something else.
CREATE VIEW standing_declarations AS
WITH told AS (
  (SELECT DISTINCT ON (node) node, epoch, generation, hash FROM declarations ORDER BY node, epoch DESC, generation DESC)
  UNION
  SELECT d.node, d.epoch, d.generation, d.hash
  FROM declarations d JOIN reports r ON r.node = d.node AND r.epoch = d.epoch AND d.generation IN (r.seen, r.applied)
)
SELECT node, epoch, generation FROM told
UNION
SELECT told.node, before.epoch, before.generation
FROM told CROSS JOIN LATERAL (
  SELECT d.epoch, d.generation FROM declarations d
  WHERE d.node = told.node AND (d.epoch, d.generation) < (told.epoch, told.generation) AND d.hash <> told.hash
  ORDER BY d.epoch DESC, d.generation DESC LIMIT 1
) AS before;
