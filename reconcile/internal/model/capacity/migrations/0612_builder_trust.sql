-- As inventory/0611_builder_trust, for the builder's placements.
UPDATE reservations SET assignment = assignment #- '{settings,trust}' WHERE module = 'builder' AND assignment->'settings' ? 'trust';
