package store_test

import (
	"context"
	"net/url"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestRefusedLoginIsUnreachableButEndsWaitOpen(t *testing.T) {
	t.Parallel()
	u, _ := url.Parse(testenv.Database(t))
	u.User = url.UserPassword(u.User.Username(), "wrong")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := store.WaitOpen(ctx, u.String()); ctx.Err() != nil || !store.LoginRefused(err) || !store.Unreachable(err) {
		t.Errorf("WaitOpen = %v with context error %v, want a refused login before the deadline", err, ctx.Err())
	}
}
