-- phase: repeated
-- Removes application output, which needs the permission for logs, from the messages in reports.
UPDATE reports SET cause = regexp_replace(cause, '; (output|last output|it wrote|it wrote last): .*', '')
WHERE cause ~ '; (output|last output|it wrote|it wrote last): ';

UPDATE reports SET body = regexp_replace(body::text,
  '("(?:message|cause|what|failure)": ")((?:[^"\\]|\\.)*?); (output|last output|it wrote|it wrote last): (?:[^"\\]|\\.)*"', '\1\2"', 'g')::jsonb
WHERE body::text ~ '; (output|last output|it wrote|it wrote last): ';

-- Before release 0.3, only the messages named the failed and the rolled-back resources.
UPDATE reports SET body = jsonb_set(body, '{inventory}', coalesce(nullif(body->'inventory', 'null'), '{}') || jsonb_build_object(
  'failures', jsonb_build_object(
    'resource', coalesce(substring(cause FROM '^([^ ]*/[^ ]*): '), ''),
    'rolledBack', jsonb_path_query_array(body, '$.resources[*] ? (@.message like_regex "^(rolled back: |put back: |put back with )").id'))))
WHERE cause <> '' AND body#>'{inventory,failures}' IS NULL;

-- Those hosts reported no faults either, and described a crash with nothing but the end of the log.
UPDATE reports SET body = jsonb_set(body, '{resources}', (
  SELECT jsonb_agg(CASE
    WHEN resource->>'phase' = 'failing' AND cause <> concat(resource->>'id', ': ', resource->>'message')
      AND resource->>'message' !~ '^(rolled back: |put back: |put back with |(TCP )?health check: )[^\n]*$'
    THEN resource || '{"message": "process does not stay up"}' ELSE resource END ORDER BY place)
  FROM jsonb_array_elements(body->'resources') WITH ORDINALITY AS r (resource, place)))
WHERE body#>'{inventory,faults}' IS NULL AND body @? '$.resources[*] ? (@.phase == "failing")';
