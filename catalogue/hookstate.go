package catalogue

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue/notice"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/giturl"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

const (
	// hookCacheTTL is how long hooks are cached, and so how long a replaced or removed secret may still be
	// accepted.
	hookCacheTTL = time.Second
	// minRefreshInterval is the minimum time between two webhook-triggered polls of a repository.
	minRefreshInterval = 5 * time.Second
	// hookFlushInterval is how often deferred refreshes and webhook counts are flushed.
	hookFlushInterval = time.Second
)

// hook holds a repository's webhook secret. secret is empty if it is not sealed to this instance's key.
type hook struct {
	repository int64
	url        string
	version    int64
	secret     string
}

// hookState holds the cached webhook secrets, deferred refreshes and unflushed counts.
type hookState struct {
	largeBodySlots chan struct{} // limits how many large bodies are read concurrently
	dummySecret    string        // checked when no hook matches, to equalise timing

	cacheMu  sync.Mutex // held during a reload, so that concurrent webhooks share one query
	loadedAt time.Time
	byKey    map[string][]hook

	mu          sync.Mutex
	lastRefresh map[int64]time.Time // time of the last refresh request, by repository ID
	deferred    map[int64]hook      // refreshes to request once minRefreshInterval has passed
	counts      map[webhookCountKey]webhookCount
}

func newHookState() *hookState {
	return &hookState{
		largeBodySlots: make(chan struct{}, maxLargeWebhooks), dummySecret: notice.NewSecret(),
		lastRefresh: map[int64]time.Time{}, deferred: map[int64]hook{}, counts: map[webhookCountKey]webhookCount{},
	}
}

// hookKey returns a key shared by all URLs of a repository. It is case-insensitive because some forges are.
// Repositories that differ only in case are distinguished by their secrets.
func hookKey(u giturl.URL) string { return strings.ToLower(u.Key()) }

// findHooks returns the hooks of the repositories with the given addresses.
func (b *hookState) findHooks(ctx context.Context, s *Service, addresses []giturl.URL) ([]hook, error) {
	b.cacheMu.Lock()
	defer b.cacheMu.Unlock()
	if time.Since(b.loadedAt) > hookCacheTTL {
		list, err := s.loadHooks(ctx, b.byKey)
		if err != nil {
			return nil, err
		}
		b.byKey, b.loadedAt = list, time.Now()
	}
	var found []hook
	seen := map[int64]bool{}
	for _, address := range addresses {
		for _, h := range b.byKey[hookKey(address)] {
			if !seen[h.repository] {
				seen[h.repository] = true
				found = append(found, h)
			}
		}
	}
	return found, nil
}

// loadHooks loads all hooks, indexed by [hookKey]. Secrets already in known are not decrypted again.
func (s *Service) loadHooks(ctx context.Context, known map[string][]hook) (map[string][]hook, error) {
	opened := map[int64]hook{}
	for _, list := range known {
		for _, h := range list {
			opened[h.version] = h
		}
	}
	rows, err := s.pool.Query(ctx, `
SELECT r.id, r.url, c.version, coalesce(v.recipient, ''), coalesce(v.info, ''), coalesce(v.data, '')
FROM catalogue.secrets c
JOIN catalogue.repositories r ON r.id = c.repository_id AND NOT r.removed
LEFT JOIN catalogue.sealed v ON v.repository_id = c.repository_id AND v.purpose = c.purpose AND v.recipient = $2
WHERE c.purpose = $1 ORDER BY r.id`, pki.RepositoryHook, s.config.Key.Fingerprint)
	if err != nil {
		return nil, fmt.Errorf("load hooks: %w", err)
	}
	found := map[string][]hook{}
	var h hook
	var sealed schema.Sealed
	_, err = pgx.ForEachRow(rows, []any{&h.repository, &h.url, &h.version, &sealed.Recipient, &sealed.Info, &sealed.Data}, func() error {
		u, err := giturl.Parse(h.url)
		if err != nil {
			return nil //nolint:nilerr // no webhook can match an invalid URL
		}
		h.secret = opened[h.version].secret
		if h.secret == "" && sealed.Recipient != "" {
			plaintext, err := pki.OpenRepository(s.config.Key.private, pki.RepositoryHook, h.url, sealed)
			if err != nil {
				s.log.Warn("failed to decrypt webhook secret", "repository", h.url, "error", err)
			}
			h.secret = string(plaintext)
		}
		found[hookKey(u)] = append(found[hookKey(u)], h)
		sealed.Data = nil
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("load hooks: %w", err)
	}
	return found, nil
}

// scheduleRefresh requests a poll of the repository, or defers it if the last request was less than
// minRefreshInterval ago. Deferred requests are merged into one poll that follows all of them.
func (s *Service) scheduleRefresh(ctx context.Context, h hook) error {
	b := s.hooks
	b.mu.Lock()
	if time.Since(b.lastRefresh[h.repository]) < minRefreshInterval {
		b.deferred[h.repository] = h
		b.mu.Unlock()
		return nil
	}
	b.lastRefresh[h.repository] = time.Now()
	b.mu.Unlock()
	if err := s.requestRefresh(ctx, h); err != nil {
		b.mu.Lock()
		delete(b.lastRefresh, h.repository)
		b.mu.Unlock()
		return err
	}
	return nil
}

func (s *Service) requestRefresh(ctx context.Context, h hook) error {
	s.log.Info("received push webhook", "repository", h.url)
	if _, err := s.pool.Exec(ctx, `SELECT catalogue.request_refresh_repository($1)`, h.url); err != nil {
		return fmt.Errorf("request refresh of %s: %w", h.url, err)
	}
	return nil
}

// flushHooksLoop sends deferred refreshes and stores webhook counts until ctx is cancelled. It runs no
// queries while idle.
func (s *Service) flushHooksLoop(ctx context.Context) {
	for backoff.Sleep(ctx, hookFlushInterval) {
		for _, h := range s.hooks.takeDueRefreshes() {
			if err := s.scheduleRefresh(ctx, h); err != nil && ctx.Err() == nil {
				s.log.Warn("failed to request refresh for webhook", "error", err)
				s.hooks.deferRefresh(h)
			}
		}
		s.flushCounts(ctx)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	s.flushCounts(ctx)
}

// takeDueRefreshes removes and returns the deferred refreshes that may now be requested.
func (b *hookState) takeDueRefreshes() []hook {
	b.mu.Lock()
	defer b.mu.Unlock()
	var list []hook
	for id, at := range b.lastRefresh {
		if time.Since(at) < minRefreshInterval {
			continue
		}
		delete(b.lastRefresh, id)
	}
	for id, h := range b.deferred {
		if _, early := b.lastRefresh[id]; !early {
			delete(b.deferred, id)
			list = append(list, h)
		}
	}
	return list
}

func (b *hookState) deferRefresh(h hook) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.deferred[h.repository] = h
}
