-- Early releases recorded a cancellation only in the message.
UPDATE mesh.releases SET status = status || jsonb_build_object('cancelledBy', substring(status->>'message' FROM '^cancelled by ([^\n]*)'))
WHERE status->>'message' LIKE 'cancelled by %' AND NOT status ? 'cancelledBy';

-- Fail the unfinished releases whose progress has a form from before 0.6: a packed release, a push with steps in place of releases,
-- and a rollback without its request. Release 0.6 starts none of these.
WITH outdated AS (
  SELECT id FROM mesh.releases WHERE finished_at IS NULL AND (progress ? 'packed'
    OR status->>'kind' = 'push' AND NOT progress ? 'pushing'
    OR status->>'kind' = 'rollback' AND NOT progress ? 'rollback'))
UPDATE mesh.releases SET progress = NULL, states = NULL, finished_at = mesh.mesh_now(), status = status || jsonb_build_object(
  'state', 'failed', 'message', 'the controller was upgraded during the release; start it again', 'finished', mesh.mesh_now())
WHERE finished_at IS NULL AND (id IN (TABLE outdated) OR push IN (TABLE outdated));
