package failover_test

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/internal/network/failover"
)

// servers simulates servers whose names describe their behaviour.
type servers struct {
	mu            sync.Mutex
	tried, closed []string
}

type conn struct {
	address string
	servers *servers
}

func (c conn) Close() error {
	c.servers.mu.Lock()
	defer c.servers.mu.Unlock()
	c.servers.closed = append(c.servers.closed, c.address)
	return nil
}

func (s *servers) connect(ctx context.Context, address string) (conn, error) {
	s.mu.Lock()
	s.tried = append(s.tried, address)
	s.mu.Unlock()
	switch address {
	case "dead":
		<-ctx.Done()
		return conn{}, ctx.Err()
	case "refusing":
		return conn{}, syscall.ECONNREFUSED
	case "slow":
		time.Sleep(time.Minute)
	}
	return conn{address, s}, nil
}

func TestConnectSkipsDeadServersAndRemembersTheWinner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s servers
		var cursor failover.Cursor
		addresses := []string{"dead", "refusing", "slow", "good", "spare"}
		for range 2 {
			if got, err := failover.Connect(t.Context(), &cursor, addresses, s.connect); err != nil || got.address != "good" {
				t.Fatalf("Connect = %q, %v; want good", got.address, err)
			}
		}
		cursor.Advance()
		_, _ = failover.Connect(t.Context(), &cursor, addresses, s.connect)
		time.Sleep(time.Hour)
		synctest.Wait()
		if want := []string{"dead", "refusing", "slow", "good", "good", "spare"}; !slices.Equal(s.tried, want) {
			t.Errorf("tried = %q, want %q", s.tried, want)
		}
		if !slices.Equal(s.closed, []string{"slow"}) {
			t.Errorf("closed = %q, want the connection that lost the race", s.closed)
		}
	})
}

func TestConnectReportsEveryFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := failover.Connect(ctx, &failover.Cursor{}, []string{"dead", "refusing"}, new(servers).connect)
		if !errors.Is(err, syscall.ECONNREFUSED) || err.Error() != "refusing: connection refused; dead: context deadline exceeded" {
			t.Errorf("error = %v, want both failures on one line", err)
		}
	})
}

// An accepted address becomes the host of a URL and an item of a space-separated list.
func FuzzCheckAddresses(f *testing.F) {
	for _, seed := range []string{"a:1", "[::1]:5671", "a", "a:0", "a:65536", "a b:1", "u@a:1", "a/b:1", "a:1\n", ":1", "[a]:1", "[a:b]:1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, address string) {
		if failover.CheckAddresses([]string{address}) != nil {
			return
		}
		if u, err := url.Parse("https://" + address); err != nil || u.Host != address || len(strings.Fields(address)) != 1 {
			t.Errorf("accepted %q, which parses as %v, %v", address, u, err)
		}
	})
}
