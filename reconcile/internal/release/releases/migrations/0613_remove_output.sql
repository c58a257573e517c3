-- phase: repeated
-- Removes application output, which needs the permission for logs, from the messages and warnings of releases.
UPDATE releases SET status = regexp_replace(status::text,
  '("(?:message|cause|what|failure)": ")((?:[^"\\]|\\.)*?); (output|last output|it wrote|it wrote last): (?:[^"\\]|\\.)*"', '\1\2"', 'g')::jsonb
WHERE status::text ~ '; (output|last output|it wrote|it wrote last): ';

UPDATE releases SET progress = regexp_replace(progress::text,
  '("(?:message|cause|what|failure)": ")((?:[^"\\]|\\.)*?); (output|last output|it wrote|it wrote last): (?:[^"\\]|\\.)*"', '\1\2"', 'g')::jsonb
WHERE progress::text ~ '; (output|last output|it wrote|it wrote last): ';

UPDATE releases SET status = jsonb_set(status, '{warnings}',
  regexp_replace(status->>'warnings', '; (output|last output|it wrote|it wrote last): (?:[^"\\]|\\.)*', '', 'g')::jsonb)
WHERE status->>'warnings' ~ '; (output|last output|it wrote|it wrote last): ';
