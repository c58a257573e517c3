-- phase: repeated
-- Removes application output, which needs the permission for logs, from the errors of automatic deploys.
UPDATE automatic_attempts SET error = regexp_replace(error, '; (output|last output|it wrote|it wrote last): .*', '')
WHERE error ~ '; (output|last output|it wrote|it wrote last): ';
