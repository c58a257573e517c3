package signin

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

const (
	// browserCookie shows that a browser has given the right password before. It signs nobody in.
	browserCookie   = "__Host-mesh-browser"
	browserLifetime = 365 * 24 * time.Hour

	maxAttemptsInProgress = 8      // for each limiter
	maxBudgets            = 10_000 // for each limiter
)

// budget is a token bucket that allows burst wrong passwords, and then one per interval.
type budget struct {
	key      string
	burst    int
	interval time.Duration
}

// limiter bounds the attempts that wait for a hash, and those that fail.
type limiter struct {
	mu         sync.Mutex
	inProgress int
	fullAt     map[string]time.Time // when each budget has recovered completely
}

var errBusy = &api.Error{
	Code: api.CodeUnavailable, Message: "too many sign-ins are in progress", Remedy: "try again in a minute, or run mesh dashboard for a sign-in link",
}

// begin charges an attempt to every budget in advance, so that parallel guesses count too. Unless it returns an error, the
// caller must call end.
func (l *limiter) begin(now time.Time, budgets ...budget) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range budgets {
		if wait := l.debt(now, b) - time.Duration(b.burst-1)*b.interval; wait > 0 {
			return &api.Error{
				Code: api.CodeForbidden, Message: "too many wrong passwords",
				Remedy: fmt.Sprintf("try again in %.0f seconds, or run mesh dashboard for a sign-in link", math.Ceil(wait.Seconds())),
			}
		}
	}
	if len(l.fullAt)+len(budgets) > maxBudgets {
		maps.DeleteFunc(l.fullAt, func(_ string, at time.Time) bool { return !at.After(now) })
	}
	if l.inProgress == maxAttemptsInProgress || len(l.fullAt)+len(budgets) > maxBudgets {
		return errBusy
	}
	if l.fullAt == nil {
		l.fullAt = map[string]time.Time{}
	}
	l.inProgress++
	for _, b := range budgets {
		l.fullAt[b.key] = now.Add(l.debt(now, b) + b.interval)
	}
	return nil
}

func (l *limiter) debt(now time.Time, b budget) time.Duration {
	return max(l.fullAt[b.key].Sub(now), 0)
}

// end finishes an attempt, and returns its charge to the budgets in refund.
func (l *limiter) end(refund ...budget) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inProgress--
	for _, b := range refund {
		l.fullAt[b.key] = l.fullAt[b.key].Add(-b.interval)
	}
}

// limitsFor returns the limits of an attempt to sign in as operator. A known browser shares none with strangers. The name's
// budget recovers faster than an address can spend it, so one stranger cannot lock out a new browser either.
func (s *Service) limitsFor(r *http.Request, operator string, stored passwordHash) (*limiter, []budget) {
	if id, known := stored.knownBrowser(r); known {
		return &s.known, []budget{{id, 10, 3 * time.Minute}}
	}
	name := sha256.Sum256([]byte(operator)) // of a fixed size, whatever was typed
	return &s.strangers, []budget{{"address " + clientNetwork(r), 10, 3 * time.Minute}, {"name " + string(name[:]), 50, time.Minute}}
}

// clientNetwork returns the browser's IPv4 address or IPv6 /64, in which one machine can choose any address.
func clientNetwork(r *http.Request) string {
	address, _ := netip.ParseAddr(clientAddress(r)) // invalid addresses share one budget
	if address = address.Unmap(); address.Is6() {
		return netip.PrefixFrom(address, 64).Masked().String()
	}
	return address.String()
}

// signBrowser returns a value for browserCookie, which is valid until the password changes.
func (h passwordHash) signBrowser(id string) string {
	mac := hmac.New(sha256.New, h.hash)
	mac.Write([]byte(id))
	return id + "." + hex.EncodeToString(mac.Sum(nil))
}

func (h passwordHash) knownBrowser(r *http.Request) (id string, known bool) {
	cookie, err := r.Cookie(browserCookie)
	if err != nil {
		return "", false
	}
	id, _, _ = strings.Cut(cookie.Value, ".")
	return id, h.hash != nil && hmac.Equal([]byte(cookie.Value), []byte(h.signBrowser(id)))
}
