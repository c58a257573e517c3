-- Sets of nodes that reservations are placed in.
CREATE TABLE pools (
  name text PRIMARY KEY,
  tenant text NOT NULL DEFAULT '',   -- whose it is; '' is open to all
  labels jsonb NOT NULL DEFAULT '{}',
  class text NOT NULL DEFAULT '',    -- of devices that its nodes have
  sharing text NOT NULL DEFAULT '',
  policy jsonb NOT NULL DEFAULT '{}',
  archived_at timestamptz
);
INSERT INTO pools (name) VALUES ('default');

-- What a node has, as its host last reported; 0 is what it does not know.
CREATE TABLE node_capacity (
  node text PRIMARY KEY REFERENCES nodes ON DELETE CASCADE,
  cpu bigint NOT NULL,               -- thousandths of a core
  memory bigint NOT NULL,            -- bytes
  disk bigint NOT NULL,              -- bytes
  reported bytea NOT NULL            -- SHA-256 of what was said of all this, devices and images
);

CREATE TABLE node_image_cache (
  node text NOT NULL REFERENCES nodes ON DELETE CASCADE,
  image text NOT NULL,               -- by reference
  ready boolean NOT NULL,
  PRIMARY KEY (image, node)
);
CREATE INDEX node_image_cache_node ON node_image_cache (node);

-- What at most one reservation has at a time: devices, and the ports and roles that modules claim, whose
-- class is ''. Integers: an index over ranges of texts is four times as slow.
CREATE TABLE atoms (
  id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  node text NOT NULL REFERENCES nodes ON DELETE CASCADE,
  class text NOT NULL,
  name text NOT NULL,
  attributes jsonb NOT NULL DEFAULT '{}',
  links jsonb NOT NULL DEFAULT '{}', -- by kind of link, the names of those of its class it is linked to
  sharing text NOT NULL DEFAULT '',
  gone_at timestamptz,               -- not reported since
  UNIQUE (node, class, name)
);

CREATE TABLE reservations (
  id text PRIMARY KEY,
  state text NOT NULL CHECK (state IN ('queued', 'pending', 'booked', 'bound', 'ended')),
  reason text NOT NULL DEFAULT '',
  tenant text NOT NULL,
  pool text NOT NULL,                -- of pools, where none is ever deleted: a reference would have every booking lock its row
  module text NOT NULL,              -- '' keeps the place free
  replica boolean NOT NULL,          -- one of as many as its module is to have
  assignment jsonb NOT NULL,         -- how its module is assigned: settings, bindings and pins
  wanted jsonb NOT NULL,
  manifest text NOT NULL DEFAULT '', -- that its amounts follow from
  seed bigint NOT NULL,              -- of the draw among the best nodes
  demand jsonb NOT NULL,             -- of all its nodes together, by the names of quotas
  priority int NOT NULL,
  spot boolean NOT NULL,
  starts_at timestamptz NOT NULL,
  ends_at timestamptz,
  created_by text NOT NULL,
  created_at timestamptz NOT NULL DEFAULT mesh_now(),
  booked_at timestamptz,
  ended_at timestamptz,
  counted_at timestamptz,            -- until when its use is in capacity_usage
  CHECK (ends_at > starts_at),
  CHECK ((state = 'ended') = (ended_at IS NOT NULL))
);
CREATE INDEX reservations_waiting ON reservations (priority DESC, created_at) WHERE state IN ('queued', 'pending');
CREATE INDEX reservations_ends ON reservations (ends_at) WHERE ended_at IS NULL;
CREATE INDEX reservations_starts ON reservations (starts_at) WHERE state = 'booked' AND module <> '';
CREATE INDEX reservations_module ON reservations (module) WHERE ended_at IS NULL AND module <> '';
CREATE INDEX reservations_active ON reservations (state, spot) WHERE ended_at IS NULL;
CREATE INDEX reservations_tenant ON reservations (tenant) WHERE ended_at IS NULL AND tenant <> '';
CREATE INDEX reservations_ended ON reservations (ended_at) WHERE ended_at IS NOT NULL;

-- What a reservation has on one node.
CREATE TABLE allocations (
  id text PRIMARY KEY,
  reservation text NOT NULL REFERENCES reservations ON DELETE CASCADE,
  node text NOT NULL,                -- which may be gone since
  holder text NOT NULL,              -- whose it is, as others are told
  cpu bigint NOT NULL,
  memory bigint NOT NULL,
  disk bigint NOT NULL,
  whole boolean NOT NULL,            -- the node is nobody else's
  starts_at timestamptz NOT NULL,
  ends_at timestamptz,
  UNIQUE (reservation, node)
);
CREATE INDEX allocations_node ON allocations (node);

-- Nothing is booked twice, whatever a planner thinks. The checks are here because the constraint lets an
-- empty range through.
CREATE TABLE bookings (
  allocation text NOT NULL REFERENCES allocations ON DELETE CASCADE,
  atom int NOT NULL REFERENCES atoms ON DELETE CASCADE,
  node text NOT NULL,                -- of the atom, and
  holder text NOT NULL,              -- of the allocation: a node is read without a join, of which a plan may go wrong
  starts_at timestamptz NOT NULL,
  ends_at timestamptz CHECK (ends_at > starts_at),
  EXCLUDE USING gist (int4range(atom, atom, '[]') WITH &&, tstzrange(starts_at, ends_at) WITH &&)
);
CREATE INDEX bookings_allocation ON bookings (allocation);
CREATE INDEX bookings_atom ON bookings (atom);
CREATE INDEX bookings_node ON bookings (node);

CREATE TABLE quotas (
  tenant text PRIMARY KEY,
  limits jsonb NOT NULL
);

-- What was reserved times seconds, hour by hour, and day by day once it is old.
CREATE TABLE capacity_usage (
  tenant text NOT NULL,
  what text NOT NULL,
  at timestamptz NOT NULL,
  amount numeric NOT NULL,
  PRIMARY KEY (tenant, at, what)
);
