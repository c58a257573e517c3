-- One row for each module in each node's last pushed declaration.
CREATE TABLE replicas (
  node text NOT NULL REFERENCES nodes ON DELETE CASCADE,
  module text NOT NULL,
  version jsonb NOT NULL,     -- the manifest's digest, and the settings, bindings and config that it was composed with
  grants text[],              -- the IDs of the grants that it holds for its consumers; NULL if there are none
  content bytea NOT NULL,     -- digest of all that makes a host apply the module again
  generation bigint NOT NULL, -- the push that last changed the content, or a later one
  PRIMARY KEY (node, module)
);
CREATE INDEX replicas_module ON replicas (module);
CREATE INDEX replicas_providers ON replicas (node) WHERE grants IS NOT NULL;

-- A trigger maintains the rows, because a controller of an earlier release may push without knowing of them. It writes only
-- those that change.
CREATE FUNCTION mesh.index_replicas() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  WITH last AS MATERIALIZED (
    SELECT epoch, generation, body->'modules' AS modules, body->'resources' AS resources, body->'retries' AS retries, assignments
    FROM mesh.declarations WHERE node = NEW.node ORDER BY epoch DESC, generation DESC LIMIT 1
  ), pieces AS (
    SELECT key AS module, value AS manifest, NULL::jsonb AS assignment, NULL AS id, concat(epoch, value, retries->key) AS content
    FROM last, jsonb_each(nullif(modules, 'null'))
    UNION ALL SELECT value->>'module', NULL, value, NULL, NULL FROM last, jsonb_array_elements(nullif(assignments, 'null'))
    UNION ALL SELECT split_part(value->>'id', '/', 1), NULL, NULL, value->>'id', value::text FROM last, jsonb_array_elements(nullif(resources, 'null'))
  ), declared AS (
    SELECT module,
      coalesce(jsonb_agg(assignment - '{module,node,origin,at,rolledBack,pool}'::text[]) FILTER (WHERE assignment IS NOT NULL) -> -1, '{}')
        || jsonb_build_object('manifest', jsonb_agg(manifest) FILTER (WHERE manifest IS NOT NULL) -> 0) AS version,
      array_agg(id) FILTER (WHERE strpos(id, '/grant.') > 0) AS grants,
      sha256(convert_to(string_agg(content, '' ORDER BY id COLLATE "C"), 'UTF8')) AS content
    FROM pieces GROUP BY module HAVING count(manifest) > 0
  ), removed AS (
    DELETE FROM mesh.replicas WHERE node = NEW.node AND module NOT IN (SELECT module FROM declared)
  )
  INSERT INTO mesh.replicas AS r (node, module, version, grants, content, generation)
  SELECT NEW.node, module, version, grants, content, (SELECT generation FROM last) FROM declared
  WHERE (module, version, content) NOT IN (SELECT module, version, content FROM mesh.replicas WHERE node = NEW.node)
  ON CONFLICT (node, module) DO UPDATE SET version = excluded.version, grants = excluded.grants, content = excluded.content,
    generation = CASE r.content WHEN excluded.content THEN r.generation ELSE excluded.generation END;
  RETURN NULL;
END $$;

-- Every release sets this column once it has stored a declaration. Loading a backup does not, and brings its own rows.
CREATE TRIGGER index_replicas AFTER UPDATE OF pushed ON node_state FOR EACH ROW EXECUTE FUNCTION mesh.index_replicas();

-- An upgrade and the backup of an earlier release get their rows in the same way.
UPDATE node_state SET pushed = pushed;
