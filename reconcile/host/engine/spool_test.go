package engine

import (
	"context"
	"crypto/rand"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestSpoolLimitFollowsTheCommandsState(t *testing.T) {
	type check = func(context.Context) (execState, error)
	running := func(context.Context) (execState, error) { return execState{Running: true}, nil }
	exited := func(context.Context) (execState, error) { return execState{}, nil }
	failed := func(context.Context) (execState, error) { return execState{}, io.ErrUnexpectedEOF }
	blocked := func(ctx context.Context) (execState, error) {
		<-ctx.Done()
		return execState{}, ctx.Err()
	}
	for name, c := range map[string]struct {
		checks                  []check // the last one repeats
		wantBuffered, wantLimit int
	}{
		"running":             {[]check{running}, spoolLimit, spoolLimit},
		"exited":              {[]check{running, exited}, spoolLimit + spoolHeadroom, spoolLimit + spoolHeadroom},
		"one failed check":    {[]check{failed, running}, spoolLimit + spoolHeadroom, spoolLimit},
		"exit after failure":  {[]check{failed, running, exited}, spoolLimit + 2*spoolHeadroom, spoolLimit + 2*spoolHeadroom},
		"every check blocked": {[]check{blocked}, spoolMaximum, spoolMaximum},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSpool()
				defer s.close(io.EOF)
				go s.fill(rand.Reader) // endless output that nobody reads
				go s.expandOnExit(t.Context(), func(ctx context.Context) (execState, error) {
					next := c.checks[0]
					if len(c.checks) > 1 {
						c.checks = c.checks[1:]
					}
					return next(ctx)
				})
				time.Sleep(time.Minute)
				synctest.Wait()
				if got := s.buffered(); got != c.wantBuffered || s.limit != c.wantLimit {
					t.Errorf("buffered, limit = %d, %d; want %d, %d", got, s.limit, c.wantBuffered, c.wantLimit)
				}
			})
		})
	}
}
