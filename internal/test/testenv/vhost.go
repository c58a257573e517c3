package testenv

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
)

// CleanBroker gives the test exclusive use of a RabbitMQ server. The server has a new, empty virtual host and
// only the administrator's account. Other tests reuse the server after this test ends.
//
// Separate virtual hosts would not isolate concurrent tests: accounts are server-wide, and every mesh uses
// the same account names.
func CleanBroker(t testing.TB) BrokerInfo {
	t.Helper()
	SkipShort(t)
	if broker, ok := servers.leased.Load(t); ok {
		return broker.(BrokerInfo)
	}
	lease, err := leaseBroker(t.Context())
	must(t, err)
	servers.leased.Store(t, lease.BrokerInfo)
	t.Cleanup(func() {
		servers.leased.Delete(t)
		if output := lease.release(); t.Failed() {
			t.Logf("broker output:\n%s", output)
		}
	})
	return lease.BrokerInfo
}

// brokerPool grows to the number of tests that need a broker at the same time.
type brokerPool struct {
	mu   sync.Mutex
	idle []*PrivateBroker
}

func (p *brokerPool) lease(ctx context.Context) (brokerLease, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	broker := p.takeIdleBroker()
	// Replace the broker if the reset fails: RabbitMQ sometimes cannot recreate a virtual host that it
	// has just deleted (ENOENT).
	if broker != nil && broker.resetAccountsAndVirtualHost(ctx) != nil {
		broker.Kill()
		broker = nil
	}
	if broker == nil {
		var err error
		if broker, err = startBroker(ctx); err != nil {
			return brokerLease{}, err
		}
	}
	output := broker.server.output
	output.reset()
	return brokerLease{broker.BrokerInfo, func() string {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.idle = append(p.idle, broker)
		return output.String()
	}}, nil
}

func (p *brokerPool) takeIdleBroker() *PrivateBroker {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return nil
	}
	broker := p.idle[0]
	p.idle = p.idle[1:]
	return broker
}

// resetAccountsAndVirtualHost deletes every account but the administrator's and recreates the virtual host.
func (b BrokerInfo) resetAccountsAndVirtualHost(ctx context.Context) error {
	var users []struct{ Name string }
	if err := b.callManagementAPI(ctx, http.MethodGet, "users", &users); err != nil {
		return err
	}
	for _, user := range users {
		if user.Name == b.User {
			continue
		}
		if err := b.callManagementAPI(ctx, http.MethodDelete, "users/"+url.PathEscape(user.Name), nil); err != nil {
			return err
		}
	}
	if err := b.callManagementAPI(ctx, http.MethodDelete, "vhosts/%2F", nil); err != nil {
		return err
	}
	return b.callManagementAPI(ctx, http.MethodPut, "vhosts/%2F", nil) // RabbitMQ gives the user who creates a virtual host full permissions on it
}

// WaitForTracking waits until the broker has recorded both connections of the user's client. RabbitMQ records a
// connection in the background after opening it, and deleting a user closes only the recorded ones.
func (b BrokerInfo) WaitForTracking(t testing.TB, user string) {
	t.Helper()
	var tracked []json.RawMessage
	var err error
	Eventually(t, startTimeout, "the broker tracks two connections of "+user, func() bool {
		err = b.callManagementAPI(t.Context(), http.MethodGet, "connections/username/"+url.PathEscape(user), &tracked)
		return err == nil && len(tracked) >= 2
	}, func() string { return fmt.Sprintf("connections = %s, err = %v", tracked, err) })
}

// callManagementAPI calls the management API and decodes the response into out, unless out is nil.
func (b BrokerInfo) callManagementAPI(ctx context.Context, method, path string, out any) error {
	request, err := http.NewRequestWithContext(ctx, method, b.AdminURL+"/api/"+path, nil)
	if err != nil {
		return err
	}
	request.SetBasicAuth(b.User, b.Password)
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("management API request %s %s returned %s: %s", method, request.URL, response.Status, strings.TrimSpace(string(body)))
	}
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(body, out)
}
