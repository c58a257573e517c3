-- Disposable copies of VMs. A deleted one stays for a day, so that its owner can learn why.
CREATE TABLE sandboxes (
  id text PRIMARY KEY,                        -- also the ID of the job's run on the node
  module text NOT NULL,
  template text NOT NULL,                     -- ID of the VM within its module
  tenant text NOT NULL,
  reservation text NOT NULL,
  node text NOT NULL DEFAULT '',              -- set when the start command is queued
  definition text NOT NULL DEFAULT '',        -- hash of the job that the node was sent
  start_command text NOT NULL DEFAULT '',
  requested_by text NOT NULL,                 -- empty while it is warm
  ttl interval NOT NULL,                      -- counted from when it is both booted and requested
  deadline_command text NOT NULL DEFAULT '',
  deadline_revision int NOT NULL DEFAULT 0,
  message text NOT NULL DEFAULT '',           -- why it was deleted
  failed boolean NOT NULL DEFAULT false,      -- it did not boot
  cleaned boolean NOT NULL DEFAULT false,     -- its stop command is queued and its reservation released
  created_at timestamptz NOT NULL DEFAULT mesh_now(),
  booted_at timestamptz,
  expires_at timestamptz,
  deleted_at timestamptz
);
CREATE INDEX sandboxes_active ON sandboxes (module, template) WHERE NOT cleaned;
