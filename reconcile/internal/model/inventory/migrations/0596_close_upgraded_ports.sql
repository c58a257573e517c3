-- The controller closes the ports of a mesh that was installed before they could be closed, once every node has confirmed its address.
ALTER TABLE open_ports ADD COLUMN until_confirmed boolean NOT NULL DEFAULT false;

UPDATE open_ports SET until_confirmed = true WHERE EXISTS (SELECT FROM legacy_plaintext);
