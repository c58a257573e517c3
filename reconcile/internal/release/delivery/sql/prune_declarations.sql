-- $1 is the batch size, $2 the number of declarations to retain per node. Reading the documents
-- is expensive, so only nodes 50% over the limit are pruned. The declaration that introduced each
-- last-pushed manifest is retained, because it records who deployed that manifest and when.
WITH crowded AS (
  SELECT node FROM mesh.declarations GROUP BY node HAVING count(*) > $2 * 3 / 2
), pushed AS (
  SELECT d.node, d.epoch, d.generation, d.body->'modules' AS modules,
    lag(d.body->'modules') OVER (PARTITION BY d.node ORDER BY d.epoch, d.generation) AS before,
    last_value(d.body->'modules') OVER (PARTITION BY d.node ORDER BY d.epoch, d.generation ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING) AS now,
    row_number() OVER (PARTITION BY d.node ORDER BY d.epoch DESC, d.generation DESC) AS place
  FROM mesh.declarations d JOIN crowded USING (node)
), old AS (
  SELECT node, epoch, generation FROM pushed
  WHERE place > $2 AND NOT EXISTS (
    SELECT FROM jsonb_each_text(now) AS m (module, digest)
    WHERE pushed.modules->>m.module = m.digest AND pushed.before->>m.module IS DISTINCT FROM m.digest)
  EXCEPT SELECT node, epoch, generation FROM mesh.standing_declarations
  LIMIT $1
)
DELETE FROM mesh.declarations d USING old WHERE (d.node, d.epoch, d.generation) = (old.node, old.epoch, old.generation)
