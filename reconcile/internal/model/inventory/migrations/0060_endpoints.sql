-- The servers between which clients fail over. The table has no row until an operator sets them.
CREATE TABLE endpoints (
  singleton boolean PRIMARY KEY DEFAULT true CHECK (singleton),
  controllers text[] NOT NULL,       -- host:port
  broker jsonb NOT NULL              -- schema.Broker
);

-- Registries with this flag have the same storage, so clients can use any of them.
ALTER TABLE registries ADD COLUMN shared boolean NOT NULL DEFAULT false;
