-- Requests for MIG layouts. A row blocks new bookings of its card unless it has failed, and is deleted on success.
CREATE TABLE mig_changes (
  node text NOT NULL REFERENCES nodes ON DELETE CASCADE,
  gpu text NOT NULL,                  -- PCI address
  layout text NOT NULL,
  state text NOT NULL CHECK (state IN ('waiting', 'applying', 'failed')),
  message text NOT NULL DEFAULT '',
  command text NOT NULL DEFAULT '',   -- ID of the last command that was sent
  requested_by text NOT NULL,
  PRIMARY KEY (node, gpu)
);
