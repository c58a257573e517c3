-- Every status request looks for each module's last promotion.
CREATE INDEX builds_promotions ON builds (module, requested_at DESC) WHERE job ? 'promote';
