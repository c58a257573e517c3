-- A booking belongs to a reservation's allocation, or to an assignment that has no reservation. Deleting either
-- releases the device, and the existing exclusion constraint covers both kinds.
ALTER TABLE bookings
  ALTER COLUMN allocation DROP NOT NULL,
  ADD COLUMN module text,
  ADD FOREIGN KEY (node, module) REFERENCES assignments (node, module) ON DELETE CASCADE,
  ADD CHECK ((allocation IS NULL) <> (module IS NULL));

-- Make the scheduler recompute each reservation's quota demand, which now includes claimed devices.
UPDATE reservations SET manifest = '' WHERE ended_at IS NULL;
