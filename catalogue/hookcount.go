package catalogue

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
)

// webhookCountKey identifies a counter of incoming webhooks.
type webhookCountKey struct{ Subject, Outcome, Forge string }

type webhookCount struct {
	n     int64
	first time.Time
	last  time.Time
}

const (
	// maxPendingCounts limits the number of in-memory webhook counters, because an unauthenticated sender can
	// name a new repository URL in every request. Once the limit is reached, webhooks with new URLs are
	// counted under an empty URL.
	maxPendingCounts = 256
	// maxUnmatchedRows limits how many webhook counters are stored for repositories that Mesh does not watch.
	// The oldest counters are deleted first.
	maxUnmatchedRows = 100
	// webhookCountRetention is how long a counter is retained after its last update.
	webhookCountRetention = "90 days"
)

func (s *Service) countWebhook(result webhookResult, forge string) {
	s.metrics.notices.WithLabelValues(forge, result.outcome).Inc()
	s.hooks.addToWebhookCounter(webhookCountKey{result.subject, result.outcome, forge}, webhookCount{1, time.Now(), time.Now()})
}

func (b *webhookState) addToWebhookCounter(key webhookCountKey, c webhookCount) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, ok := b.counts[key]; !ok && len(b.counts) >= maxPendingCounts {
		key.Subject = ""
	}
	if have, ok := b.counts[key]; ok {
		c.n += have.n
		if have.first.Before(c.first) {
			c.first = have.first
		}
		if have.last.After(c.last) { // c can be the older count if it is returned to the buffer after a failed database write
			c.last = have.last
		}
	}
	b.counts[key] = c
}

func (b *webhookState) drainPendingCounts() map[webhookCountKey]webhookCount {
	b.mu.Lock()
	defer b.mu.Unlock()
	taken := b.counts
	b.counts = map[webhookCountKey]webhookCount{}
	return taken
}

// flushWebhookCounts writes the in-memory webhook counters to the database. Batching them means that a flood
// of webhooks costs one transaction per flush.
func (s *Service) flushWebhookCounts(ctx context.Context) {
	counts := s.hooks.drainPendingCounts()
	if len(counts) == 0 {
		return
	}
	if err := s.storeWebhookCounts(ctx, counts); err != nil {
		if ctx.Err() == nil {
			s.log.Warn("failed to flush webhook counts", "error", err)
		}
		for key, c := range counts {
			s.hooks.addToWebhookCounter(key, c)
		}
	}
}

func (s *Service) storeWebhookCounts(ctx context.Context, counts map[webhookCountKey]webhookCount) error {
	keys := make([]webhookCountKey, 0, len(counts))
	for key := range counts {
		keys = append(keys, key)
	}
	// Lock rows in the same order in every process to avoid deadlocks.
	slices.SortFunc(keys, func(a, b webhookCountKey) int {
		return cmp.Or(cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Outcome, b.Outcome), cmp.Compare(a.Forge, b.Forge))
	})
	batch := &pgx.Batch{}
	unmatched := false
	for _, key := range keys {
		c := counts[key]
		unmatched = unmatched || key.Outcome == outcomeUnmatched
		batch.Queue(`
INSERT INTO catalogue.hooks AS h (subject, outcome, forge, count, first_at, last_at)
VALUES ($1, $2, $3, $4, catalogue.mesh_now() - make_interval(secs => $5), catalogue.mesh_now() - make_interval(secs => $6))
ON CONFLICT (subject, outcome, forge) DO UPDATE SET count = h.count + excluded.count, last_at = greatest(h.last_at, excluded.last_at)`,
			key.Subject, key.Outcome, key.Forge, c.n, time.Since(c.first).Seconds(), time.Since(c.last).Seconds())
	}
	if unmatched {
		batch.Queue(`
DELETE FROM catalogue.hooks WHERE outcome = $1 AND ctid NOT IN
  (SELECT ctid FROM catalogue.hooks WHERE outcome = $1 ORDER BY last_at DESC, subject LIMIT $2)`, outcomeUnmatched, maxUnmatchedRows)
	}
	err := s.pool.Tx(ctx, func(tx pgx.Tx) error { return tx.SendBatch(ctx, batch).Close() })
	if err != nil {
		return fmt.Errorf("store the counts of received webhooks: %w", err)
	}
	return nil
}
