-- phase: repeated
-- Removes application output, which needs the permission for logs, from the events that webhooks have not accepted yet.
UPDATE webhook_deliveries SET body = regexp_replace(body::text,
  '("(?:message|cause|what|failure)": ")((?:[^"\\]|\\.)*?); (output|last output|it wrote|it wrote last): (?:[^"\\]|\\.)*"', '\1\2"', 'g')::jsonb
WHERE body::text ~ '; (output|last output|it wrote|it wrote last): ';

-- Before release 0.3, this event had no reason, and all of its cause after the resource's ID could be output.
UPDATE webhook_deliveries SET body = jsonb_set(body, '{data,cause}', to_jsonb(split_part(body#>>'{data,cause}', ': ', 1)))
WHERE body->>'type' = 'node.failing' AND NOT body->'data' ? 'reason' AND body#>>'{data,cause}' ~ '^[^ ]*/[^ ]*: ';
