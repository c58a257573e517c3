package appdata

import (
	"context"
	"errors"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

// whileSpaceLasts calls write if dir has room for the expected bytes, and interrupts it before it fills the disk. The error
// is then [mirror.ErrNoSpace].
func whileSpaceLasts(ctx context.Context, dir string, expected int64, write func(context.Context) error) error {
	if err := mirror.CheckSpace(dir, expected); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for backoff.Sleep(ctx, spacePollInterval) {
			if err := mirror.CheckSpace(dir, 0); err != nil {
				cancel(err)
			}
		}
	}()
	err := write(ctx)
	if err == nil {
		return nil
	}
	if cause := context.Cause(ctx); errors.Is(cause, mirror.ErrNoSpace) {
		return cause
	}
	return err
}
