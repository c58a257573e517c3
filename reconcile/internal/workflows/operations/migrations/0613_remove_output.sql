-- phase: repeated
-- Removes application output, which needs the permission for logs, from the messages of failed restarts.
UPDATE operations SET status = regexp_replace(status::text,
  '("(?:message|cause|what|failure)": ")((?:[^"\\]|\\.)*?); (output|last output|it wrote|it wrote last): (?:[^"\\]|\\.)*"', '\1\2"', 'g')::jsonb
WHERE status::text ~ '; (output|last output|it wrote|it wrote last): ';
