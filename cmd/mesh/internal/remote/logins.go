package remote

import (
	"context"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
)

// The rule "ufw limit ssh" refuses the sixth connection within 30 seconds.
const (
	maxLogins   = 5
	loginWindow = 32 * time.Second
)

// loginLimiter spaces the logins of an ssh that cannot share its connection. A retry after a refusal would be less safe, because
// ssh exits with the same code if the script has already started.
type loginLimiter struct {
	mu     sync.Mutex
	recent []time.Time
}

// wait returns once another login is allowed, or ctx is done.
func (l *loginLimiter) wait(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.recent) == maxLogins {
		backoff.Sleep(ctx, time.Until(l.recent[0].Add(loginWindow)))
		l.recent = l.recent[1:]
	}
	l.recent = append(l.recent, time.Now())
}
