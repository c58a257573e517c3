-- $1 lease, $2 epoch, $3 idle timeout of the transaction
-- The function's lock blocks a takeover until this transaction ends. A plain read would let a stale holder commit.
SELECT set_config('idle_in_transaction_session_timeout', $3, true) WHERE mesh.fence_lease($1, $2)
