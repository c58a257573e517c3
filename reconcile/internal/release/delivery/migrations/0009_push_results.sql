-- Why a push did not fully reach the node. The node's own report cannot show it: it has applied the restored version.
ALTER TABLE deferred_pushes ADD COLUMN failure jsonb;
