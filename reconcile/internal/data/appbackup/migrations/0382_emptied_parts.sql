-- The volumes and paths that have lost all their content, each with the last backup that has it.
ALTER TABLE backup_lists ADD COLUMN emptied jsonb;
