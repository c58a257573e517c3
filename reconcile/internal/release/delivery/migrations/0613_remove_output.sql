-- phase: repeated
-- Removes application output, which needs the permission for logs, from the causes of failed pushes.
UPDATE declarations SET cause = regexp_replace(cause, '; (output|last output|it wrote|it wrote last): .*', '')
WHERE cause ~ '; (output|last output|it wrote|it wrote last): ';

UPDATE rejected_versions SET cause = regexp_replace(cause, '; (output|last output|it wrote|it wrote last): .*', '')
WHERE cause ~ '; (output|last output|it wrote|it wrote last): ';

UPDATE deferred_pushes SET message = regexp_replace(message, '; (output|last output|it wrote|it wrote last): .*', '')
WHERE message ~ '; (output|last output|it wrote|it wrote last): ';

UPDATE deferred_pushes SET failure = regexp_replace(failure::text,
  '("(?:message|cause|what|failure)": ")((?:[^"\\]|\\.)*?); (output|last output|it wrote|it wrote last): (?:[^"\\]|\\.)*"', '\1\2"', 'g')::jsonb
WHERE failure::text ~ '; (output|last output|it wrote|it wrote last): ';
