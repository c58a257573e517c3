-- After a mesh was restored from a file: the kinds of data that each module has lost with the first machine.
ALTER TABLE backup_settings ADD COLUMN awaited jsonb;
