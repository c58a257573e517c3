-- $1 worker
-- Runs after the heartbeat is written. If the worker was deleted as dead before that, the lost leases are
-- missing here; a later deletion frees the leases returned.
SELECT name, epoch FROM mesh.lease_expiry WHERE worker = $1
