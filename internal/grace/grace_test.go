package grace

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestAfterDelaysCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		ctx, release := After(parent, time.Second)
		defer release()
		started := time.Now()
		<-ctx.Done()
		if got, want := time.Since(started), time.Minute+time.Second; got != want {
			t.Errorf("cancelled after %s, want %s", got, want)
		}
	})
}
