-- Bare-metal machines. The site is not a foreign key, because a machine outlives a site that is forgotten.
CREATE TABLE mesh.machines (
  name text PRIMARY KEY,
  site text NOT NULL,
  mac text NOT NULL UNIQUE,
  tenant text NOT NULL,
  bmc jsonb,        -- its address, and the login, sealed to the site
  state text NOT NULL,
  since timestamptz NOT NULL,
  hardware jsonb,   -- from the last inspection
  operation jsonb   -- the current or last one
);
CREATE INDEX machines_site ON mesh.machines (site);
CREATE UNIQUE INDEX machines_bmc ON mesh.machines ((bmc->>'address'));

-- Machines whose disks may hold a tenant's data. A row outlives `mesh machine rm`, until all the disks are erased.
CREATE TABLE mesh.machine_uses (
  macs text[] NOT NULL,
  tenant text NOT NULL,
  erased text[] NOT NULL DEFAULT '{}' -- serial numbers
);
