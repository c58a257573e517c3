-- The pressure.Level of the node's fullest disk in its last report.
ALTER TABLE node_health ADD COLUMN disk_level int NOT NULL DEFAULT 0;
