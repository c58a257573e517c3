-- phase: finishing
-- Guards kept routes with conditions closed under a controller that knew only passwords. Release 0.6 writes them whenever it runs,
-- so the view operator_passwords hides them during the rollback window. A row that was only a guard is pruned like a removed password.
UPDATE mesh.route_passwords SET username = ltrim(username, ':'), removed = removed OR username LIKE '::%' WHERE username LIKE ':%';
