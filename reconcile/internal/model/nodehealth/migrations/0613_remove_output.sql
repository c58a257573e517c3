-- phase: repeated
-- Removes application output, which needs the permission for logs, from the causes of nodes' failures.
UPDATE node_health SET cause = regexp_replace(cause, '; (output|last output|it wrote|it wrote last): .*', '')
WHERE cause ~ '; (output|last output|it wrote|it wrote last): ';
