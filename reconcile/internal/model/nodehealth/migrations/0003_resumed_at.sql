-- The broker connection of the node's last report, and when its reports last resumed after a gap or a reconnect.
ALTER TABLE mesh.node_health ADD COLUMN session text NOT NULL DEFAULT '', ADD COLUMN resumed_at timestamptz;
