package testenv

import (
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
)

func TestCleanBrokerIsReusedWithoutQueuesOrAccounts(t *testing.T) {
	socket, stop, err := ServeBrokers() // no other package leases from this pool
	must(t, err)
	defer stop()
	t.Setenv(BrokersVariable, socket)
	hosts := map[string]bool{}
	for _, name := range []string{"first", "second", "third"} {
		t.Run(name, func(t *testing.T) {
			broker := CleanBroker(t)
			if hosts[broker.Host] = true; len(hosts) != 1 {
				t.Errorf("brokers = %v, want one", hosts)
			}
			admin := bus.Admin{URL: broker.AdminURL, User: broker.User, Password: broker.Password}
			if _, err := admin.Account(t.Context(), bus.ControllerName); !errors.Is(err, bus.ErrNotFound) {
				t.Errorf("Account: err = %v, want ErrNotFound", err)
			}
			if _, err := admin.QueueInfo(t.Context(), bus.BuildResults); !errors.Is(err, bus.ErrNotFound) {
				t.Errorf("QueueInfo: err = %v, want ErrNotFound", err)
			}
			conn := bus.Dial(t.Context(), bus.Config{URL: broker.URL, Fingerprints: []string{broker.Fingerprint}})
			defer conn.Close()
			must(t, admin.PutAccount(t.Context(), bus.ControllerAccount("secret")))
			must(t, bus.Declare(t.Context(), conn, bus.MeshTopology()))
		})
	}
}

func TestFreePortIsReservedAndUsable(t *testing.T) {
	t.Parallel()
	port := FreePort(t)
	if reservePort(port) {
		t.Errorf("port %d was reserved twice", port)
	}
	if !canListen(port) {
		t.Errorf("cannot listen on port %d", port)
	}
}

func TestBlackholeTimesOut(t *testing.T) {
	t.Parallel()
	if _, err := net.DialTimeout("tcp", Blackhole(t), 100*time.Millisecond); !os.IsTimeout(err) {
		t.Errorf("err = %v, want a timeout", err)
	}
}

func TestPollChecksAgainAfterDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		if !Poll(time.Minute, func() bool { time.Sleep(time.Hour); calls++; return calls == 2 }) {
			t.Error("Poll = false after one stalled check, want true")
		}
		if Poll(time.Minute, func() bool { return false }) {
			t.Error("Poll = true for a condition that is never met")
		}
	})
}
