package control

import "context"

// Switch is like [Client.Set], but does not wait for earlier backends. Call [Client.Drain] before stopping one.
func (c Client) Switch(ctx context.Context, b Backend) error {
	return c.SwitchIf(ctx, b, func(Backend) bool { return true })
}

// SwitchIf is like [Client.Switch], but changes nothing unless ok accepts the stored backend, which is zero if the ID
// is unknown. The test and the change are atomic.
func (c Client) SwitchIf(ctx context.Context, b Backend, ok func(stored Backend) bool) error {
	b.Incarnation = incarnation(b.PID)
	err := c.storeBackend(b.ID, func(stored *Backend) *Backend {
		if (stored == nil && ok(Backend{})) || (stored != nil && ok(*stored)) {
			return &b
		}
		return stored
	})
	if err == nil {
		_, err = c.Broadcast(ctx, Request{Op: OpReloadBackends})
	}
	return err
}

// Drain returns when the replaced backends with the given ID have finished their requests, or after [DrainTimeout].
func (c Client) Drain(ctx context.Context, id string) error {
	_, err := c.Broadcast(ctx, Request{Op: OpReloadBackends, Drain: id})
	return err
}
