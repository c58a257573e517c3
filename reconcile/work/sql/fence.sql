-- $1 lease, $2 epoch, $3 idle timeout of the transaction
-- FOR SHARE (or stronger) blocks a takeover until this transaction ends. A plain read would let a stale
-- holder commit.
SELECT set_config('idle_in_transaction_session_timeout', $3, true)
FROM mesh.leases WHERE name = $1 AND epoch = $2 FOR SHARE
