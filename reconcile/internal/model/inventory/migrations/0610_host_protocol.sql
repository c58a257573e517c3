-- The protocol in the node's last report: 0 for a host of release 0.6 or earlier, and NULL until its host has reported.
ALTER TABLE nodes ADD COLUMN protocol integer;

UPDATE nodes n SET protocol = coalesce(substring(r.body #>> '{inventory,protocol}' FROM '^[0-9]{1,4}$')::integer, 0)
FROM reports r WHERE r.node = n.name;
