-- The module and images of a reservation that assigns no module, such as a sandbox's.
ALTER TABLE mesh.reservations ADD COLUMN workload jsonb;

-- Has the scheduler add the disks of existing virtual machines to their reservations, in place and regardless of quotas.
UPDATE mesh.reservations SET manifest = '' WHERE state = 'bound' AND module IN (
  SELECT module FROM mesh.manifests WHERE document @? '$.resources[*] ? (@.entrypoint[0] == "/mesh-vm")');
