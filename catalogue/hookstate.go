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
	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/schema"
)

const (
	// hookCacheTTL is how long webhook secrets are cached, and so how long a replaced or removed secret may
	// still be accepted.
	hookCacheTTL = time.Second
	// minRefreshInterval is the minimum time between two webhook-triggered polls of a repository.
	minRefreshInterval = 5 * time.Second
	// hookFlushInterval is how often buffered webhook data is written to the database: request counts, and
	// poll requests that the rate limit delayed.
	hookFlushInterval = time.Second
)

// repositoryWebhook holds a repository's webhook secret. secret is empty if this catalogue instance cannot
// decrypt it.
type repositoryWebhook struct {
	repository int64
	url        string
	version    int64
	secret     string
}

// webhookState is the webhook handler's in-memory state: cached secrets, poll requests delayed by the rate
// limit, and counts not yet written to the database.
type webhookState struct {
	largeBodySlots chan struct{} // limits how many large bodies are read concurrently
	dummySecret    string        // stands in for an unknown repository's secret, so that response times do not reveal which repositories are watched

	cacheMu  sync.Mutex // held while secrets are reloaded, so that concurrent webhooks share one query
	loadedAt time.Time
	byKey    map[string][]repositoryWebhook

	mu          sync.Mutex
	lastRefresh map[int64]time.Time         // when a webhook last requested a poll, by repository ID
	deferred    map[int64]repositoryWebhook // repositories to poll once minRefreshInterval has passed, by ID
	counts      map[webhookCountKey]webhookCount
}

func newWebhookState() *webhookState {
	return &webhookState{
		largeBodySlots: make(chan struct{}, maxLargeWebhooks), dummySecret: notice.NewSecret(),
		lastRefresh: map[int64]time.Time{}, deferred: map[int64]repositoryWebhook{}, counts: map[webhookCountKey]webhookCount{},
	}
}

// repositoryLookupKey returns a map key shared by all URLs of a repository. The key is lowercased, because
// some git hosting services ignore case. If two repositories then share a key, their webhook secrets tell
// them apart.
func repositoryLookupKey(u giturl.URL) string { return strings.ToLower(u.Key()) }

// findWebhookSecrets returns the webhook secrets of the repositories with the given URLs.
func (b *webhookState) findWebhookSecrets(ctx context.Context, s *Service, addresses []giturl.URL) ([]repositoryWebhook, error) {
	b.cacheMu.Lock()
	defer b.cacheMu.Unlock()
	if time.Since(b.loadedAt) > hookCacheTTL {
		list, err := s.loadWebhookSecrets(ctx, b.byKey)
		if err != nil {
			return nil, err
		}
		b.byKey, b.loadedAt = list, time.Now()
	}
	var found []repositoryWebhook
	seen := map[int64]bool{}
	for _, address := range addresses {
		for _, h := range b.byKey[repositoryLookupKey(address)] {
			if !seen[h.repository] {
				seen[h.repository] = true
				found = append(found, h)
			}
		}
	}
	return found, nil
}

// loadWebhookSecrets loads all webhook secrets, indexed by [repositoryLookupKey]. It reuses the decrypted secrets
// in previousResult if they have not changed.
func (s *Service) loadWebhookSecrets(ctx context.Context, previousResult map[string][]repositoryWebhook) (map[string][]repositoryWebhook, error) {
	opened := map[int64]repositoryWebhook{}
	for _, list := range previousResult {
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
		return nil, fmt.Errorf("load webhook secrets: %w", err)
	}
	found := map[string][]repositoryWebhook{}
	var h repositoryWebhook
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
		found[repositoryLookupKey(u)] = append(found[repositoryLookupKey(u)], h)
		sealed.Data = nil
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("load webhook secrets: %w", err)
	}
	return found, nil
}

// scheduleRepositoryPoll requests a poll of the repository, at most once per minRefreshInterval. Calls that
// arrive sooner are merged into a single later poll.
func (s *Service) scheduleRepositoryPoll(ctx context.Context, h repositoryWebhook) error {
	b := s.hooks
	b.mu.Lock()
	if time.Since(b.lastRefresh[h.repository]) < minRefreshInterval {
		b.deferred[h.repository] = h
		b.mu.Unlock()
		return nil
	}
	b.lastRefresh[h.repository] = time.Now()
	b.mu.Unlock()
	if err := s.requestRepositoryRefresh(ctx, h); err != nil {
		b.mu.Lock()
		delete(b.lastRefresh, h.repository)
		b.mu.Unlock()
		return err
	}
	return nil
}

func (s *Service) requestRepositoryRefresh(ctx context.Context, h repositoryWebhook) error {
	s.log.Info("received push webhook", "repository", h.url)
	return store.Exec(ctx, s.pool, "request a poll of repository "+h.url, `SELECT catalogue.request_refresh_repository($1)`, h.url)
}

// flushWebhookStateLoop periodically schedules the repository polls that rate limiting delayed, and saves the
// webhook counters to the database. It runs until ctx is cancelled, and sends no queries while idle.
func (s *Service) flushWebhookStateLoop(ctx context.Context) {
	for backoff.Sleep(ctx, hookFlushInterval) {
		for _, h := range s.hooks.takeDuePollRequests() {
			if err := s.scheduleRepositoryPoll(ctx, h); err != nil && ctx.Err() == nil {
				s.log.Warn("failed to schedule repository poll after incoming webhook", "error", err)
				s.hooks.deferRepositoryPoll(h)
			}
		}
		s.flushWebhookCounts(ctx)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	s.flushWebhookCounts(ctx)
}

// takeDuePollRequests removes and returns the delayed poll requests for which minRefreshInterval has passed.
func (b *webhookState) takeDuePollRequests() []repositoryWebhook {
	b.mu.Lock()
	defer b.mu.Unlock()
	var list []repositoryWebhook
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

func (b *webhookState) deferRepositoryPoll(h repositoryWebhook) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.deferred[h.repository] = h
}
