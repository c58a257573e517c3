-- A module that an operator has assigned belongs to no tenant, even if a tenant once ran a module of that name.
INSERT INTO mesh.module_tenants (module, node, tenant)
SELECT module, node, '' FROM mesh.assignments WHERE origin NOT IN ('placer', 'brought') ON CONFLICT DO NOTHING;
