-- phase: repeated
-- Removes application output, which needs the permission for logs, from the messages of rollouts.
UPDATE rollouts SET message = regexp_replace(message, '; (output|last output|it wrote|it wrote last): .*', '')
WHERE message ~ '; (output|last output|it wrote|it wrote last): ';
