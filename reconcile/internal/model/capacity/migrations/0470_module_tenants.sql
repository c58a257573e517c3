-- The tenant of the last replica that a module had on each node. It outlives the reservation, as the replica's data does.
CREATE TABLE mesh.module_tenants (
  module text NOT NULL,
  node text NOT NULL,   -- '' if unknown
  tenant text NOT NULL, -- '' for none
  PRIMARY KEY (module, node, tenant)
);
CREATE INDEX module_tenants_tenant ON mesh.module_tenants (tenant);

-- Replicas without a tenant that ended before a tenant's began were handed over to that tenant.
INSERT INTO mesh.module_tenants (module, node, tenant)
SELECT DISTINCT r.module, coalesce(l.node, ''), r.tenant
FROM mesh.reservations r JOIN mesh.manifests m ON m.module = r.module LEFT JOIN mesh.allocations l ON l.reservation = r.id
WHERE r.state IN ('bound', 'ended') AND r.booked_at IS NOT NULL AND (r.tenant <> '' OR NOT EXISTS (
  SELECT FROM mesh.reservations later WHERE later.module = r.module AND later.tenant <> '' AND later.created_at >= r.ended_at));
