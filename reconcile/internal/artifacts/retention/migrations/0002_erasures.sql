-- The removed modules to which a run is limited. Such a run needs no confirmation.
ALTER TABLE retentions ADD COLUMN erases text[] NOT NULL DEFAULT '{}';
