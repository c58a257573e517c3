-- The number of the node's last repair that was published as an event.
ALTER TABLE mesh.node_health ADD COLUMN last_repair bigint NOT NULL DEFAULT 0;
