-- Tenants that are not active. One that was deleted stays, so that its name is not used again.
CREATE TABLE mesh.mesh_tenant_states (
  tenant text PRIMARY KEY,
  state text NOT NULL CHECK (state IN ('suspended', 'deleted')),
  reason text NOT NULL DEFAULT '',
  by text NOT NULL,
  since timestamptz NOT NULL DEFAULT mesh.mesh_now(),
  teardown_done_at timestamptz
);
