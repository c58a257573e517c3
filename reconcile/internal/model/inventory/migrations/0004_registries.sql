-- The registries that can hold what the mesh builds: the foundation's, whose node is '', and the
-- registry module's on each node it was issued for. The whole mesh uses one of them.
CREATE TABLE registries (
  node text PRIMARY KEY,
  url text NOT NULL,                 -- https://host:port
  ca text NOT NULL,                  -- PEM
  fingerprint text NOT NULL,
  in_use boolean NOT NULL DEFAULT false,
  issued_at timestamptz NOT NULL DEFAULT mesh_now()
);
CREATE UNIQUE INDEX registries_in_use ON registries (in_use) WHERE in_use;

-- A mesh that is older than this table has its registry's address in what nodes were told.
DO $$
BEGIN
  IF to_regclass('mesh.declarations') IS NOT NULL THEN
    INSERT INTO registries (node, url, ca, fingerprint, in_use)
    SELECT '', told->>'url', coalesce(told->>'ca', ''), coalesce(told->>'fingerprint', ''), true
    FROM (SELECT body #> '{host,config,artifact-store}' AS told, pushed_at FROM declarations) d
    WHERE told->>'url' IS NOT NULL ORDER BY pushed_at DESC LIMIT 1;
  END IF;
END
$$;
