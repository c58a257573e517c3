-- phase: repeated
-- Removes application output, which needs the permission for logs, from the messages in events and stored responses.
UPDATE outbox SET data = regexp_replace(data::text,
  '("(?:message|cause|what|failure)": ")((?:[^"\\]|\\.)*?); (output|last output|it wrote|it wrote last): (?:[^"\\]|\\.)*"', '\1\2"', 'g')::jsonb
WHERE data::text ~ '; (output|last output|it wrote|it wrote last): ';

UPDATE idempotency SET answer = regexp_replace(answer::text,
  '("(?:message|cause|what|failure)": ")((?:[^"\\]|\\.)*?); (output|last output|it wrote|it wrote last): (?:[^"\\]|\\.)*"', '\1\2"', 'g')::jsonb
WHERE answer::text ~ '; (output|last output|it wrote|it wrote last): ';

-- Before release 0.3, this event had no reason, and all of its cause after the resource's ID could be output.
UPDATE outbox SET data = jsonb_build_object('cause', split_part(data->>'cause', ': ', 1))
WHERE type = 'node.failing' AND NOT data ? 'reason' AND data->>'cause' ~ '^[^ ]*/[^ ]*: ';
