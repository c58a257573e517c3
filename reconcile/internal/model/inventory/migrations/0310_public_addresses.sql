-- The address that NAT maps to a node, and whether the node is outside the network of the control plane.
ALTER TABLE nodes ADD COLUMN public_address text NOT NULL DEFAULT '', ADD COLUMN remote boolean NOT NULL DEFAULT false;
