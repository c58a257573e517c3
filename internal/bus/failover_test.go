package bus_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestConnFailsOverAndLeavesRemovedServers(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	node := m.addNode(t)
	first, second := testenv.StartRelay(t, "127.0.0.1:0", m.Host), testenv.StartRelay(t, "127.0.0.1:0", m.Host)
	account, err := url.Parse(m.nodeURL(t, node))
	must(t, err)
	var addresses atomic.Value
	addresses.Store(testenv.Blackhole(t) + " " + first.Address)
	var logged testenv.Buffer
	config := bus.Config{URL: account.String(), Log: slog.New(slog.NewTextHandler(&logged, nil)), Reload: func() (schema.Credential, error) {
		return schema.Broker{Addresses: addresses.Load().(string), CA: m.CA}.Credential(account.User), nil
	}}
	conn := bus.Dial(t.Context(), config)
	defer conn.Close()
	must(t, conn.WaitReady(timeoutContext(t)))
	commands := startConsumer(t, conn, bus.CommandQueue(node))

	addresses.Store(second.Address)
	conn.LeaveRemovedServers()
	testenv.Eventually(t, testTimeout, "both connections use the second server", func() bool {
		return strings.Count(logged.String(), "broker="+second.Address) == 2
	}, logged.String)
	must(t, m.controller.Publish(timeoutContext(t), bus.Message{Exchange: bus.Orders, Key: bus.CommandQueue(node), MessageID: "moved"}))
	if got := mustReceive(t, commands).MessageID; got != "moved" {
		t.Errorf("message = %q, want moved", got)
	}
}

func TestConnRefusesAnotherCA(t *testing.T) {
	t.Parallel()
	other, err := pki.NewCA("other")
	must(t, err)
	pem, _, err := other.PEM()
	must(t, err)
	for _, ca := range []string{string(pem), schema.SystemCA} {
		conn := bus.Dial(t.Context(), bus.NewConfig(schema.Credential{URL: testenv.Broker(t).URL, CA: ca}))
		testenv.Eventually(t, testTimeout, "the certificate is refused", func() bool {
			return errors.As(conn.State().Cause, new(*tls.CertificateVerificationError))
		}, func() string { return conn.State().LastError })
		conn.Close()
	}
}

func TestAdminFailsOver(t *testing.T) {
	t.Parallel()
	broker := testenv.Broker(t)
	admin := bus.NewAdmin(schema.Credential{
		URL: "http://" + testenv.Blackhole(t), Addresses: strings.TrimPrefix(broker.AdminURL, "http://"), User: broker.User, Password: broker.Password,
	})
	if hashes, err := admin.PasswordHashes(timeoutContext(t)); err != nil || hashes[broker.User] == "" {
		t.Errorf("PasswordHashes = %v, %v; want the administrator's", hashes, err)
	}
}

// RabbitMQ 4 drops a message after 20 deliveries by default, and RabbitMQ 3 after one if the limit is -1.
func TestPolicyKeepsRequeuedMessages(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	must(t, m.admin.EnsurePolicy(timeoutContext(t)))
	must(t, m.admin.EnsurePolicy(timeoutContext(t)))
	node := m.addNode(t)
	must(t, m.controller.Publish(timeoutContext(t), bus.Message{Exchange: bus.Orders, Key: bus.DeclareQueue(node)}))
	conn := bus.Dial(t.Context(), bus.Config{URL: m.nodeURL(t, node), Fingerprints: []string{m.Fingerprint}, MaxBackoff: time.Millisecond})
	var consuming sync.WaitGroup
	defer consuming.Wait()
	defer conn.Close()
	var attempts atomic.Int64
	consuming.Go(func() {
		_ = conn.Consume(t.Context(), bus.DeclareQueue(node), 1, func(_ context.Context, d bus.Delivery) error {
			if attempts.Store(d.Attempts); d.Attempts < 30 {
				return errors.New("the disk is full")
			}
			return nil
		})
	})
	testenv.Eventually(t, testTimeout, "the message is delivered 31 times", func() bool { return attempts.Load() == 30 })
}

func TestUnreplicatedQueues(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/nodes" {
			_, _ = io.WriteString(w, `[{"name":"a"},{"name":"b"},{"name":"c"}]`)
			return
		}
		_, _ = io.WriteString(w, `[{"name":"builds","members":["a"]},{"name":"reports","members":["a","b","c"]},
			{"name":"node.new.declare"},{"name":"not-ours","members":["a"]}]`)
	}))
	defer api.Close()
	if got, err := (bus.Admin{URL: api.URL}).UnreplicatedQueues(t.Context()); err != nil || !slices.Equal(got, []string{"builds"}) {
		t.Errorf("UnreplicatedQueues = %q, %v; want builds", got, err)
	}
}
