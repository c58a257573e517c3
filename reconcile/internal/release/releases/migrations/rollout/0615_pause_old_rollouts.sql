-- Before 0.6, a running rollout had no push of its own. It is paused, as after a failed push.
UPDATE mesh.rollouts SET state = 'paused', message = 'the controller was upgraded during the rollout'
WHERE state = 'running' AND push = 0 AND resumed_by = '';
