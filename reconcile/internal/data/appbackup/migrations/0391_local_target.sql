ALTER TABLE backup_settings
  ADD COLUMN local_to text NOT NULL DEFAULT '',         -- a node that has the target on the file system of its data
  ADD COLUMN allow_local boolean NOT NULL DEFAULT false;
