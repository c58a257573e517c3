-- phase: repeated
-- Removes application output, which needs the permission for logs, from the messages of failed restarts.
-- The result repeats the message, and would expire within minutes.
UPDATE commands SET result = NULL, message = regexp_replace(message, '; (output|last output|it wrote|it wrote last): .*', '')
WHERE message ~ '; (output|last output|it wrote|it wrote last): ';
