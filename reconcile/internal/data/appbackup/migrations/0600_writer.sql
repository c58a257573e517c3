-- The identity under which the mesh writes to its target, and the mesh that has replaced it there, if any.
ALTER TABLE backup_settings ADD COLUMN writer jsonb;

-- The backups that a mesh wrote after another had taken the target. No default or count considers them.
ALTER TABLE backup_lists ADD COLUMN stale jsonb NOT NULL DEFAULT '[]';
