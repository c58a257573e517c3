-- What a declaration followed from, and what became of it.
ALTER TABLE node_state ADD COLUMN assignments jsonb; -- the node's, as it was composed from them
ALTER TABLE declarations
  ADD COLUMN assignments jsonb,                      -- NULL of one pushed before they were recorded
  ADD COLUMN wanted text NOT NULL DEFAULT '',        -- digest of its modules with their settings and bindings
  ADD COLUMN rolled_back_to bigint,                  -- the generation whose assignments a rollback restored
  ADD COLUMN outcome text NOT NULL DEFAULT '',       -- applied, failed, rolled-back or refused; '' until the node says so
  ADD COLUMN cause text NOT NULL DEFAULT '',
  ADD COLUMN settled_at timestamptz;

UPDATE declarations d SET outcome = 'applied', settled_at = r.applied_at
FROM reports r WHERE (r.node, r.epoch, r.applied) = (d.node, d.epoch, d.generation);

-- What nodes were last told, where that is still what they should be, follows from what is assigned.
UPDATE declarations d SET assignments = (
  SELECT coalesce(jsonb_agg(jsonb_build_object('module', module, 'node', node, 'settings', settings, 'bindings', bindings, 'origin', origin)), '[]')
  FROM assignments a WHERE a.node = d.node)
FROM node_state s WHERE s.node = d.node AND s.pushed = d.generation AND s.hash = s.pushed_hash;

-- Beside those of before, the last one applied of which a rollback would change something.
CREATE OR REPLACE VIEW standing_declarations AS
WITH told AS (
  (SELECT DISTINCT ON (node) node, epoch, generation, hash, wanted FROM declarations ORDER BY node, epoch DESC, generation DESC)
  UNION
  SELECT d.node, d.epoch, d.generation, d.hash, d.wanted
  FROM declarations d JOIN reports r ON r.node = d.node AND r.epoch = d.epoch AND d.generation IN (r.seen, r.applied)
)
SELECT node, epoch, generation FROM told
UNION
SELECT told.node, before.epoch, before.generation
FROM told CROSS JOIN LATERAL (
  SELECT d.epoch, d.generation FROM declarations d
  WHERE d.node = told.node AND (d.epoch, d.generation) < (told.epoch, told.generation) AND d.hash <> told.hash
  ORDER BY d.epoch DESC, d.generation DESC LIMIT 1
) AS before
UNION
SELECT told.node, back.epoch, back.generation
FROM told CROSS JOIN LATERAL (
  SELECT d.epoch, d.generation FROM declarations d
  WHERE d.node = told.node AND (d.epoch, d.generation) < (told.epoch, told.generation) AND d.wanted <> told.wanted
    AND d.outcome = 'applied' AND d.assignments IS NOT NULL
  ORDER BY d.epoch DESC, d.generation DESC LIMIT 1
) AS back;
