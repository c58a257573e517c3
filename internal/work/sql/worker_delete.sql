-- $1 id of a worker that is shutting down, or ''
-- Also deletes expired workers. Deleting a worker frees its leases. Heartbeats last seconds, so an expiry
-- more than an hour away belongs to a worker that died before the clock was set back.
DELETE FROM mesh.workers WHERE id = $1 OR expires <= mesh.mesh_now() OR expires > mesh.mesh_now() + interval '1 hour'
