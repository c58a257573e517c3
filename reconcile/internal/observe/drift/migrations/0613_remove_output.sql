-- phase: repeated
-- Removes application output, which needs the permission for logs, from the descriptions of drift.
UPDATE fleet_drift SET what = regexp_replace(what, '; (output|last output|it wrote|it wrote last): .*', '')
WHERE what ~ '; (output|last output|it wrote|it wrote last): ';
